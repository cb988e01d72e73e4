//! Parses the contents of PEM files for the coordinator and the CLI. No error quotes a private key.

#![forbid(unsafe_code)]

pub mod private_key;

use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// Why a file cannot be parsed. This replaces the parser's error, which can quote a whole key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file has an encrypted key.
    #[error("the key has a passphrase, which is not supported")]
    Passphrase,
    /// The file has no key of a kind that `rustls` knows.
    #[error("no items found")]
    NoKey,
    /// A block of the file is malformed.
    #[error("its PEM format is damaged, for example by lost line breaks")]
    Damaged,
}

/// Removes byte-order marks, which OpenSSL skips and `rustls` does not. Concatenated files can have one before each
/// block.
pub fn without_byte_order_marks(bytes: &[u8]) -> Vec<u8> {
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let lines = lines.flat_map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line));
    lines.copied().collect()
}

/// Parses all certificates in `bytes`, which may have none.
pub fn parse_certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates: Result<_, _> = CertificateDer::pem_slice_iter(bytes).collect();
    // The parser skips an encrypted PKCS #8 key, but fails at this header of an older one.
    certificates.map_err(|error| cause(&error, contains(bytes, "Proc-Type: 4,ENCRYPTED")))
}

/// Parses the first private key in `bytes`.
pub fn parse_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    // The word is in the label of a PKCS #8 key, and in a header of an older one.
    PrivateKeyDer::from_pem_slice(bytes)
        .map_err(|error| cause(&error, contains(bytes, "ENCRYPTED")))
}

fn cause(error: &pem::Error, is_encrypted: bool) -> Error {
    match error {
        _ if is_encrypted => Error::Passphrase,
        pem::Error::NoItemsFound => Error::NoKey,
        _ => Error::Damaged,
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(label: &str, body: &str) -> String {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    }

    #[test]
    fn errors_name_the_cause_for_each_mix_of_certificate_and_key() {
        use Error::{Damaged, NoKey, Passphrase};
        let certificate = block("CERTIFICATE", "AAAA");
        let damaged = block("CERTIFICATE", "A?AA");
        let plain = block("PRIVATE KEY", "AAAA");
        let pkcs8 = block("ENCRYPTED PRIVATE KEY", "AAAA");
        let older = block("EC PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\n\nAAAA");
        for (blocks, certificates, key) in [
            ([&certificate, &plain], Ok(1), Ok(())),
            ([&certificate, &certificate], Ok(2), Err(NoKey)),
            ([&certificate, &pkcs8], Ok(1), Err(Passphrase)),
            ([&certificate, &older], Err(Passphrase), Err(Passphrase)),
            ([&older, &certificate], Err(Passphrase), Err(Passphrase)),
            ([&damaged, &plain], Err(Damaged), Err(Damaged)),
            ([&damaged, &pkcs8], Err(Damaged), Err(Passphrase)),
        ] {
            let text = blocks.map(String::as_str).concat();
            let count = parse_certificates(text.as_bytes()).map(|parsed| parsed.len());
            assert_eq!(count, certificates, "{text}");
            assert_eq!(parse_key(text.as_bytes()).map(drop), key, "{text}");
        }
    }
}
