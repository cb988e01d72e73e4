//! The transport between a test and a server: TCP, or TLS with `REDIS_LOCK_TLS=1`.

use std::env;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::TLS12;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// A connection to a server of this machine.
pub(super) enum Wire {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Wire {
    pub(super) fn connect(port: u16) -> io::Result<Self> {
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        socket.set_nodelay(true)?;
        if !is_encrypted() {
            return Ok(Self::Plain(socket));
        }
        let name = ServerName::from(std::net::IpAddr::from(Ipv4Addr::LOCALHOST));
        let session = ClientConnection::new(Arc::clone(&TRUST), name).map_err(io::Error::other)?;
        Ok(Self::Tls(Box::new(StreamOwned::new(session, socket))))
    }

    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref(),
        }
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

/// Whether the harness uses TLS for its connections to servers.
pub(super) fn is_encrypted() -> bool {
    env::var_os("REDIS_LOCK_TLS").is_some()
}

/// The configuration lines that make a server listen on `port`.
pub(super) fn listen(port: u16) -> Vec<String> {
    if !is_encrypted() {
        return vec![format!("port {port}")];
    }
    vec![
        "port 0".to_owned(),
        format!("tls-port {port}"),
        format!("tls-ca-cert-file {}", certificate("tests-ca.crt")),
        format!("tls-cert-file {}", certificate("tests.crt")),
        format!("tls-key-file {}", certificate("tests.key")),
        "tls-auth-clients no".to_owned(),
        "tls-replication yes".to_owned(),
        "tls-cluster yes".to_owned(),
    ]
}

/// The configuration lines that make a coordinator connect to its nodes over TLS. Empty without `REDIS_LOCK_TLS`.
pub(super) fn reach_nodes() -> Vec<String> {
    if !is_encrypted() {
        return Vec::new();
    }
    vec![
        "quorum.tls yes".to_owned(),
        format!("quorum.tls-ca-cert-file {}", certificate("tests-ca.crt")),
    ]
}

fn certificate(name: &str) -> String {
    CERTIFICATES.join(name).display().to_string()
}

/// The directory with the CA, certificate and key that are used when `REDIS_LOCK_TLS` is set.
static CERTIFICATES: LazyLock<PathBuf> = LazyLock::new(|| {
    let dir = crate::paths::scratch();
    certify(&dir, "tests");
    dir
});

static TRUST: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| {
    let authority = CertificateDer::from_pem_file(CERTIFICATES.join("tests-ca.crt"));
    let mut roots = RootCertStore::empty();
    roots
        .add(authority.expect("the certificate of an authority"))
        .expect("an authority");
    // Use TLS 1.2. With 1.3, the server sends session tickets after the handshake. A client that closes without reading
    // them resets the connection, and the server may then miss the client's last request.
    #[expect(
        deprecated,
        reason = "its successor needs ring's provider, which is deprecated too"
    )]
    let config = ClientConfig::builder_with_protocol_versions(&[&TLS12]);
    let config = config.with_root_certificates(roots);
    Arc::new(config.with_no_client_auth())
});

/// Creates a CA called `name`, and a certificate for 127.0.0.1 signed by it.
pub fn certify(dir: &Path, name: &str) {
    std::fs::write(dir.join("names"), "subjectAltName=IP:127.0.0.1").unwrap();
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    for command in [
        format!(
            "req -x509 {key} -keyout {name}-ca.key -out {name}-ca.crt -days 2 -subj /CN={name}"
        ),
        format!("req {key} -keyout {name}.key -out {name}.csr -subj /CN=node"),
        format!(
            "x509 -req -in {name}.csr -CA {name}-ca.crt -CAkey {name}-ca.key -CAcreateserial \
             -days 2 -extfile names -out {name}.crt"
        ),
    ] {
        let output = Command::new("openssl")
            .args(command.split(' '))
            .current_dir(dir)
            .output()
            .expect("the `openssl` command, which makes the certificates");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command}\n{said}");
    }
}
