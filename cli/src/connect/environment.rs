//! Reads server URLs and passwords from environment variables.

use crate::failure::{Failure, Result};
use std::env;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

const OWN_URL: &str = "REDIS_LOCK_URL";
const SHARED_URL: &str = "REDIS_URL";

/// Returns the name of the variable that holds the URLs, and its value if it is set. An empty value
/// counts as set, so that it causes an error instead of a fallback to another server.
pub(super) fn urls() -> Result<(&'static str, Option<String>)> {
    for name in [OWN_URL, SHARED_URL] {
        if env::var_os(name).is_some() {
            return Ok((name, Some(variable(name)?.unwrap_or_default())));
        }
    }
    Ok((SHARED_URL, None))
}

/// Returns the lock server's password, preferring `REDIS_LOCK_AUTH`. If `REDIS_LOCK_URL` is set, `REDISCLI_AUTH` and
/// `VALKEYCLI_AUTH` are ignored, because they may be meant for another server, such as the application's database.
pub(super) fn password() -> Result<Option<String>> {
    let own = trimmed(variable("REDIS_LOCK_AUTH")?.as_deref());
    if own.is_some() || env::var_os(OWN_URL).is_some() {
        return Ok(own);
    }
    shared_password()
}

pub(super) fn has_ignored_password() -> bool {
    matches!((password(), shared_password()), (Ok(None), Ok(Some(_))))
}

fn shared_password() -> Result<Option<String>> {
    Ok(variable("REDISCLI_AUTH")?.or(variable("VALKEYCLI_AUTH")?))
}

/// Reads an environment variable. Returns `None` if it is unset or empty.
pub(super) fn variable(name: &str) -> Result<Option<String>> {
    match env::var(name) {
        Err(env::VarError::NotUnicode(_)) => Err(Failure::usage(format!("{name} is not UTF-8"))),
        value => Ok(value.ok().filter(|value| !value.is_empty())),
    }
}

/// Strips the trailing carriage return left by a file with Windows line endings. Returns `None` if
/// the result is empty.
pub(super) fn trimmed(value: Option<&str>) -> Option<String> {
    let value = value?.trim_end_matches('\r');
    (!value.is_empty()).then(|| value.to_owned())
}

/// Like [`trimmed`], for a path.
pub(super) fn trimmed_path(path: Option<&Path>) -> Option<PathBuf> {
    let bytes = path?.as_os_str().as_bytes();
    let bytes = bytes.strip_suffix(b"\r").unwrap_or(bytes);
    (!bytes.is_empty()).then(|| OsStr::from_bytes(bytes).into())
}
