//! Reads the TLS certificate and key files. It parses them before redis-rs does, whose errors can quote a whole key.

use crate::failure::{Failure, Result};
use pem_files::private_key::{self, TEXT_FOR_PATH};
use redis::{ClientTlsConfig, TlsCertificates};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Loads the CA certificates, and the client certificate with its key. Returns `None` if none of the three paths is
/// given.
pub(super) fn certificates(
    cacert: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<Option<TlsCertificates>> {
    let client_tls = match (cert, key) {
        (Some(cert), Some(key)) => Some(ClientTlsConfig {
            client_cert: read_certificates(&cert, "the client certificate")?,
            client_key: read_key(&key)?,
        }),
        (None, None) if cacert.is_none() => return Ok(None),
        (None, None) => None,
        _ => return Err(Failure::usage("--cert and --key must be given together")),
    };
    Ok(Some(TlsCertificates {
        client_tls,
        root_cert: cacert
            .map(|path| read_certificates(&path, "the CA certificates"))
            .transpose()?,
    }))
}

/// Reads a PEM file without its byte-order marks.
pub(crate) fn read_pem(path: &Path) -> io::Result<Vec<u8>> {
    Ok(pem_files::without_byte_order_marks(&fs::read(path)?))
}

fn read_certificates(path: &Path, role: &str) -> Result<Vec<u8>> {
    let bytes = read(path, role, "CERTIFICATE")?;
    pem_files::parse_certificates(&bytes).map_err(|error| unparsed(path, error))?;
    Ok(bytes)
}

fn read_key(path: &Path) -> Result<Vec<u8>> {
    let bytes = read(path, "the client's key", "PRIVATE KEY")?;
    pem_files::parse_key(&bytes).map_err(|error| unparsed(path, error))?;
    Ok(bytes)
}

fn unparsed(path: &Path, error: pem_files::Error) -> Failure {
    let cause = match error {
        // `read` has seen a key's label, so the file does have a key.
        pem_files::Error::NoKey => {
            "its PEM format is damaged, or the key is of an unsupported kind".to_owned()
        }
        _ => error.to_string(),
    };
    Failure::usage(cause).context(path.display())
}

/// Reads a PEM file and checks that it has a `label` block. Without the check, a file that lacks certificates would be
/// parsed as an empty list of them. `role` names the file if its path cannot be shown.
fn read(path: &Path, role: &str, label: &str) -> Result<Vec<u8>> {
    let wrong = |cause: String| Failure::usage(cause).context(path.display());
    let bytes = read_pem(path).map_err(|error| {
        if private_key::may_be_in(&path.to_string_lossy()) {
            Failure::usage(TEXT_FOR_PATH).context(role)
        } else {
            wrong(error.to_string())
        }
    })?;
    if !String::from_utf8_lossy(&bytes).contains(&format!("{label}-----")) {
        let label = label.to_lowercase();
        return Err(wrong(format!("it has no {label} in PEM format")));
    }
    Ok(bytes)
}
