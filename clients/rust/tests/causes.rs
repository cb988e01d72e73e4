//! Tests that errors name their cause, and that requests move on from a coordinator that cannot
//! serve.

mod server;

use std::assert_matches;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

use redis::aio::ConnectionManagerConfig;
use redis::cluster::ClusterClient;
use redis::{Client, TlsCertificates};
use redis_lock_client::{Error, Lock, Locks};
use server::{Server, free_port};

type Outcome = Result<(), Box<dyn std::error::Error>>;

/// Asserts that `try_acquire` and `inspect` both fail with an error that contains `words`, rather
/// than with a bare "no reply".
async fn assert_cause(locks: &Locks, words: &str) {
    let lock = Lock::new("k");
    let (tried, inspected) = tokio::join!(lock.try_acquire(locks), locks.inspect("k"));
    for error in [tried.unwrap_err(), inspected.unwrap_err()] {
        let text = error.to_string();
        assert_matches!(error, Error::Redis(_), "{text}");
        assert!(text.contains(words) && !text.contains("no reply"), "{text}");
    }
}

/// The node announces an IP address, but its certificate contains only a host name.
#[tokio::test]
async fn a_certificate_that_a_cluster_connection_refuses() -> Outcome {
    let port = free_port();
    let folder = std::env::temp_dir().join(format!("redis-lock-certificate-{port}"));
    fs::create_dir_all(&folder)?;
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out \
        certificate -subj /CN=node -addext subjectAltName=DNS:localhost -addext \
        basicConstraints=critical,CA:FALSE";
    let mut openssl = Command::new("openssl");
    openssl.args(request.split(' ')).current_dir(&folder);
    assert!(openssl.output()?.status.success());
    let _server = Server::cluster_with(&format!(
        "tls-port {port}\ntls-cluster yes\ntls-auth-clients no\ntls-cert-file {0}/certificate\n\
         tls-ca-cert-file {0}/certificate\ntls-key-file {0}/key",
        folder.display()
    ))
    .await;
    let certificates = TlsCertificates {
        client_tls: None,
        root_cert: Some(fs::read(folder.join("certificate"))?),
    };
    fs::remove_dir_all(folder)?;

    let url = format!("rediss://localhost:{port}");
    let node = Client::build_with_tls(url.as_str(), certificates.clone())?;
    let cluster = ClusterClient::builder([url]).certs(certificates).build()?;
    assert_cause(&Locks::cluster(cluster, node).await?, "certificate").await;
    Ok(())
}

/// The listener imitates a server without TLS: it accepts the connection and never answers the
/// handshake.
#[tokio::test]
async fn tls_against_a_plain_port() -> Outcome {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = Client::open(format!("rediss://{}", listener.local_addr()?))?;
    let manager = client.get_connection_manager_lazy(ConnectionManagerConfig::new())?;
    let (server, quorum) = (Locks::new(client.clone(), manager), Locks::quorum([client]));
    let words = "does not use TLS";
    tokio::join!(assert_cause(&server, words), assert_cause(&quorum, words));
    Ok(())
}

#[tokio::test]
async fn a_full_coordinator_is_left() -> Outcome {
    let (full, healthy) = (Server::start(), Server::quorum());
    let mut only = Client::open(full.url())?.get_connection()?;
    let limit = ["SET", "maxclients", "1"];
    redis::cmd("CONFIG").arg(&limit).exec(&mut only)?;
    healthy.call::<()>(&["ACL", "SETUSER", "job", "on", ">secret", "~*", "+@all"]);
    let resp3 = "?protocol=resp3";
    for (login, options) in [
        ("", ""),
        ("", resp3),
        ("job:secret@", ""),
        ("job:secret@", resp3),
    ] {
        let urls = [full.url(), healthy.url()]
            .map(|url| format!("{}/{options}", url.replace("//", &format!("//{login}"))));
        let locks = Locks::quorum(urls.map(|url| Client::open(url).unwrap()));
        let guard = Lock::new("k").try_acquire(&locks).await?;
        guard.expect("a free lock").release().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_wrong_password_of_a_coordinator_fails_at_once() -> Outcome {
    let coordinator = Server::quorum();
    let url = coordinator.url().replace("//", "//job:wrong@");
    let locks = Locks::quorum([Client::open(url)?]);
    let outcome = Lock::new("k").acquire(&locks).await;
    assert_matches!(outcome, Err(Error::Redis(error)) if error.kind() == redis::ErrorKind::AuthenticationFailed);
    Ok(())
}
