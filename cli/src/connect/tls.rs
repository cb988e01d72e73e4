//! Reads the TLS certificate and key files.

use crate::failure::{Failure, Result};
use redis::{ClientTlsConfig, TlsCertificates};
use std::fs;
use std::path::{Path, PathBuf};

/// Loads the CA certificates, and the client certificate with its key. Returns `None` if none of the three paths is
/// given.
pub(super) fn certificates(
    cacert: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<Option<TlsCertificates>> {
    let client_tls = match (cert, key) {
        (Some(cert), Some(key)) => Some(ClientTlsConfig {
            client_cert: read(&cert, "CERTIFICATE")?,
            client_key: read(&key, "PRIVATE KEY")?,
        }),
        (None, None) if cacert.is_none() => return Ok(None),
        (None, None) => None,
        _ => return Err(Failure::usage("--cert and --key must be given together")),
    };
    Ok(Some(TlsCertificates {
        client_tls,
        root_cert: cacert.map(|path| read(&path, "CERTIFICATE")).transpose()?,
    }))
}

/// Reads a PEM file and checks that it has a `label` block. Without the check, a file that lacks certificates would be
/// parsed as an empty list of them.
fn read(path: &Path, label: &str) -> Result<Vec<u8>> {
    let wrong = |cause: String| Failure::usage(cause).context(path.display());
    let bytes = fs::read(path).map_err(|error| wrong(error.to_string()))?;
    if !String::from_utf8_lossy(&bytes).contains(&format!("{label}-----")) {
        let label = label.to_lowercase();
        return Err(wrong(format!("it has no {label} in PEM format")));
    }
    Ok(bytes)
}
