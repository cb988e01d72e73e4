//! Tests the error messages for common TLS mistakes, and that the advice for a self-signed certificate works.

use crate::support::{Expect, redis_lock_at};
use std::fs;
use std::process::Command;
use tempfile::TempDir;
use testkit::pem::{encrypt_key, save_with_byte_order_marks};
use testkit::{Flavour, Server, certify, free_port, module_path, on_servers, path};

const NAMES: &str = "-addext subjectAltName=IP:127.0.0.1";
const REMEDY: &str = "-addext basicConstraints=critical,CA:FALSE";

/// Returns a server with a certificate from `openssl req -x509`, and its TLS port.
fn self_signed(flavour: Flavour, dir: &TempDir, options: &str) -> (Server, u16) {
    let request =
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=a";
    let words = format!("{request} -keyout own.key -out own.crt {options}");
    let output = Command::new("openssl")
        .args(words.split(' '))
        .current_dir(dir)
        .output();
    assert!(output.unwrap().status.success());
    let port = free_port();
    let server = Server::build(flavour)
        .config("tls-port", &port.to_string())
        .config("tls-cert-file", &path(dir, "own.crt"))
        .config("tls-key-file", &path(dir, "own.key"))
        .config("tls-auth-clients", "no")
        .start();
    (server, port)
}

on_servers! {
    [redis_7_0]

    fn self_signed_certificate_is_accepted_after_following_the_errors_advice(flavour) needs(tls, own_config) {
        let dir = tempfile::tempdir().unwrap();
        let list = |url: &str, options: &str| {
            let mut command = redis_lock_at(url, &format!("list {options}"));
            command.current_dir(&dir);
            command
        };
        let at = |port, options: &str| list("", &format!("--tls -h 127.0.0.1 -p {port} {options}"));
        let (_server, port) = self_signed(flavour, &dir, NAMES);
        at(port, "--cacert own.crt").fails(69, REMEDY);
        let (_server, port) = self_signed(flavour, &dir, REMEDY);
        at(port, "--cacert own.crt").fails(69, "no subjectAltName");

        let (server, port) = self_signed(flavour, &dir, &format!("{NAMES} {REMEDY}"));
        at(port, "--cacert own.crt").succeeds();
        list(&format!("rediss://127.0.0.1:{port}?ssl_ca_certs=own.crt"), "").succeeds();
        list(&format!("rediss://localhost:{port}"), "--cacert own.crt").fails(69, "not valid for name");
        list(&format!("127.0.0.1:{port}"), "--cacert own.crt").fails(64, "--tls");
        at(server.port(), "--cacert own.crt").fails(69, "does not speak TLS");
        list(&format!("127.0.0.1:{port}"), "").fails(69, "rediss://");
        at(port, "").fails(69, "unknown authority");
        at(port, "--cacert own.key").fails(64, "no certificate");

        certify(dir.path(), "other");
        at(port, "--cert other.crt --key own.key").fails(64, "not the key");
        server.call(("CONFIG", "SET", "tls-ca-cert-file", path(&dir, "own.crt")));
        server.call("CONFIG SET tls-auth-clients yes");
        at(port, "--cacert own.crt").fails(69, "--cert and --key");
    }

    fn pem_files_with_byte_order_marks_are_read_and_a_passphrase_is_named(flavour) needs(tls, own_config) {
        let dir = tempfile::tempdir().unwrap();
        let (server, port) = self_signed(flavour, &dir, &format!("{NAMES} {REMEDY}"));
        assert_eq!(server.call(("CONFIG", "SET", "tls-ca-cert-file", path(&dir, "own.crt"))), "OK");
        assert_eq!(server.call("CONFIG SET tls-auth-clients yes"), "OK");
        let list = |[ca, cert, key]: [&str; 3]| {
            let options = format!("list --cacert {ca} --cert {cert} --key {key}");
            let mut command = redis_lock_at(&format!("rediss://127.0.0.1:{port}"), &options);
            command.current_dir(&dir);
            command
        };
        certify(dir.path(), "other");
        save_with_byte_order_marks(dir.path(), "bundle.crt", &["other-ca.crt", "own.crt"]);
        save_with_byte_order_marks(dir.path(), "marked.crt", &["own.crt"]);
        save_with_byte_order_marks(dir.path(), "marked.key", &["own.key"]);
        list(["bundle.crt", "marked.crt", "marked.key"]).succeeds();

        for name in encrypt_key(dir.path(), "own.key") {
            list(["own.crt", "own.crt", name]).fails(64, &format!("{name}: the key has a passphrase"));
            for parts in [["own.crt", name], [name, "own.crt"]] {
                fs::write(path(&dir, "both.pem"), parts.map(|part| fs::read(path(&dir, part)).unwrap()).concat()).unwrap();
                list(["own.crt", "both.pem", "both.pem"]).fails(64, "both.pem: the key has a passphrase");
            }
        }
        let key = fs::read_to_string(path(&dir, "own.key")).unwrap();
        fs::write(path(&dir, "labelled.key"), format!("NOT ENCRYPTED\n{key}")).unwrap();
        list(["own.crt", "own.crt", "labelled.key"]).succeeds();
    }

    /// The certificate covers no address, so `setup` has to read the name in it.
    fn setup_logs_in_with_the_servers_pem_files_that_have_byte_order_marks(flavour) needs(tls, own_config) {
        let dir = tempfile::tempdir().unwrap();
        let (_, port) = self_signed(flavour, &dir, &format!("-addext subjectAltName=DNS:localhost {REMEDY}"));
        save_with_byte_order_marks(dir.path(), "own.crt", &["own.crt"]);
        save_with_byte_order_marks(dir.path(), "own.key", &["own.key"]);
        let server = Server::build(flavour)
            .without_follower()
            .config("tls-port", &port.to_string())
            .config("tls-cert-file", &path(&dir, "own.crt"))
            .config("tls-key-file", &path(&dir, "own.key"))
            .config("tls-ca-cert-file", &path(&dir, "own.crt"))
            .config("tls-replication", "yes")
            .start();
        let mut setup = testkit::cli::command("redis-lock");
        let plan = setup.args(["setup", "--module"]).args([module_path(), server.dir().join("server.conf")]).succeeds();
        assert!(plan.starts_with(&format!("localhost:{port} runs with")), "{plan}");
    }

    fn run_reports_a_certificate_that_lacks_the_clusters_announced_address(flavour) needs(tls, own_config) {
        let dir = tempfile::tempdir().unwrap();
        let (_, port) = self_signed(flavour, &dir, &format!("-addext subjectAltName=DNS:localhost {REMEDY}"));
        let server = Server::build(flavour)
            .config("tls-port", &port.to_string())
            .config("tls-cert-file", &path(&dir, "own.crt"))
            .config("tls-key-file", &path(&dir, "own.key"))
            .config("tls-ca-cert-file", &path(&dir, "own.crt"))
            .config("tls-auth-clients", "no")
            .config("tls-cluster", "yes")
            .config("cluster-enabled", "yes")
            .config("cluster-announce-ip", "127.0.0.1")
            .config("cluster-port", &free_port().to_string())
            .start();
        server.take_all_slots();
        let mut run = redis_lock_at(&format!("rediss://localhost:{port}"), "run -n --failover-timeout 1s job true");
        run.env("REDIS_LOCK_CACERT", path(&dir, "own.crt")).fails(69, "certificate");
    }
}
