//! Translates TLS errors into readable advice. It matches on text, because rustls prints most
//! causes as enum variant names, and redis-rs passes on only that text.

use pem_files::private_key::{self, TEXT_FOR_PATH};
use std::borrow::Cow;

/// The error text of redis-rs when rustls cannot use the `--cert` and `--key` files.
const OWN_FILES: &str = "Unable to build client with TLS parameters";

pub(crate) const NOT_TLS: &str = "the server does not speak TLS on this port";

/// Pairs of an error substring and its explanation. The first match wins.
const CAUSES: &[(&str, &str)] = &[
    (
        "CaUsedAsEndEntity",
        "the server's certificate is marked as that of an authority (CA:TRUE), as `openssl req -x509` \
         does by default: make it again with -addext basicConstraints=critical,CA:FALSE",
    ),
    (
        "UnsupportedCertVersion",
        "the server's certificate is of X.509 version 1, which has no subjectAltName: \
         issue it again with that extension",
    ),
    (
        "UnknownIssuer",
        "the server's certificate is from an unknown authority: name that authority's certificate, \
         or a self-signed one itself, with --cacert",
    ),
    (
        "BadSignature",
        "the server's certificate is not signed by the authority of that name: \
         check that --cacert has the present one",
    ),
    (
        "is not valid for any names",
        "the server's certificate has no subjectAltName, and its common name does not count: \
         issue it again with that extension",
    ),
    (
        "UnsupportedSignatureAlgorithm",
        "the server's certificate has a signature or key that is too weak or unknown: \
         issue it again with SHA-256, and RSA of 2048 bits or P-256",
    ),
    (
        "alert: CertificateRequired",
        "the server demands a client certificate: give --cert and --key",
    ),
    (
        "alert: UnknownCA",
        "the server does not trust the authority of the client certificate: see its tls-ca-cert-file",
    ),
    (
        "alert: CertificateExpired",
        "the client certificate has expired",
    ),
    (
        "alert: UnsupportedCertificate",
        "the client certificate is not for clients: it needs extendedKeyUsage=clientAuth",
    ),
    (
        "alert: HandshakeFailure",
        "the server ended the TLS handshake: it may demand --cert and --key, or offer only old ciphers",
    ),
    (
        "alert: ProtocolVersion",
        "the server offers neither TLS 1.2 nor 1.3",
    ),
    ("received corrupt message", NOT_TLS),
];

/// Cuts from `message` any error about the system's CA certificates that may quote a private key, and names the cause
/// instead. redis-rs reads those certificates itself for each connection, so any connection's error can have that text.
pub(crate) fn without_key(message: &str) -> Cow<'_, str> {
    // These are the words of rustls-native-certs 0.8. Only its I/O errors quote a path, after "at".
    let mut starts = ["failed to read PEM from file: ", "opening directory: "].into_iter();
    let Some((before, error)) = starts.find_map(|start| message.split_once(start)) else {
        return message.into();
    };
    let cause = match error.split_once(" at '") {
        None => pem_files::Error::Damaged.to_string(),
        Some((_, path)) if private_key::may_be_in(path) => TEXT_FOR_PATH.to_owned(),
        Some(_) => return message.into(),
    };
    format!("{before}the system's CA file, SSL_CERT_FILE or SSL_CERT_DIR: {cause}").into()
}

/// Returns a readable explanation of a TLS error, or `None` if `error` is not a recognised TLS error.
pub(crate) fn explain(error: &str) -> Option<String> {
    if error.contains(OWN_FILES) {
        let cause = if error.contains("UnsupportedCertVersion") {
            "the client certificate is of X.509 version 1: issue it again with an extension, \
             such as extendedKeyUsage=clientAuth"
        } else if error.contains("KeyMismatch") {
            "--key is not the key of the certificate in --cert"
        } else {
            return None;
        };
        return Some(cause.to_owned());
    }
    if let Some((_, words)) = CAUSES.iter().find(|(name, _)| error.contains(name)) {
        return Some((*words).to_owned());
    }
    // For other certificate errors, pass on the text from rustls. It is already readable for a wrong host name,
    // validity period or key usage.
    let (_, cause) = error.split_once("invalid peer certificate: ")?;
    let cause = match cause.split_once("OtherError(") {
        Some((_, name)) => name.trim_end_matches(')'),
        None => cause,
    };
    Some(format!("the server's certificate is refused: {cause}"))
}
