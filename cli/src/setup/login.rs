//! Connects to a server with the address, TLS files and password in its own configuration.

use crate::config::{Config, users};
use crate::connect::{Defaults, Options, Target, read_pem};
use crate::failure::{Failure, Result, status};
use crate::host::is_own_name;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::io::ErrorKind;
use std::net::{IpAddr, TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;
use webpki::EndEntityCert;

const LOGIN_HINT: &str = "The file has no password that works. Give a login by --user and REDIS_LOCK_AUTH, in a root \
                          shell: sudo drops that variable";

pub(super) enum Outcome {
    Connected(Box<Target>),
    /// Nothing listens at any address of the server.
    Stopped(Failure),
}

/// Tries each address of the server. `options` override what the configuration says.
pub(super) fn connect(options: &Options, config: &Config) -> Result<Outcome> {
    let urls = if options.has_address() {
        vec![None]
    } else {
        urls(config).into_iter().map(Some).collect()
    };
    let mut failures = Vec::new();
    let mut is_stopped = true;
    for url in urls {
        let mut defaults = Defaults {
            url,
            tls_files: tls_files(config),
            password: None,
        };
        let target = match options.own_server(&defaults) {
            Ok(target) => target,
            Err(failure) if defaults.url.is_none() => return Err(failure),
            Err(failure) => {
                failures.push(failure);
                is_stopped = false;
                continue;
            }
        };
        let user = target
            .seeds
            .first()
            .map_or(users::DEFAULT, |node| node.user());
        let passwords = users::passwords(config, user)
            .into_iter()
            .flat_map(String::from_utf8);
        // Try without a password last, since the file may have one that the server has not read yet.
        for password in passwords.map(Some).chain([None]) {
            defaults.password = password;
            let target = options.own_server(&defaults)?;
            match target.connect() {
                Ok(_) => return Ok(Outcome::Connected(Box::new(target))),
                Err(failure) if failure.status != status::REFUSED => {
                    is_stopped &= is_closed(&target);
                    failures.push(failure);
                    break;
                }
                Err(failure) if defaults.password.is_none() => {
                    return Err(Failure::new(
                        failure.status,
                        format!("{failure}. {LOGIN_HINT}"),
                    ));
                }
                Err(_) => {}
            }
        }
    }
    let causes: Vec<String> = failures.iter().map(Failure::to_string).collect();
    let message = format!(
        "{}. If the server has another address, give it with --url",
        causes.join("; ")
    );
    let failure = Failure::new(status::UNREACHABLE, message.trim_start_matches(". "));
    if is_stopped {
        Ok(Outcome::Stopped(failure))
    } else {
        Err(failure)
    }
}

/// Whether nothing listens at the target's address. False for a server that is frozen or rejects the TLS handshake.
fn is_closed(target: &Target) -> bool {
    target.seeds.iter().all(|node| {
        let error = match node.address() {
            Some(address) => TcpStream::connect((address.host.as_str(), address.port)).err(),
            None => UnixStream::connect(node.0.addr().to_string()).err(),
        };
        // A refused connection is not the only error that counts, because a `bind` line can name an address that this
        // host lacks, such as `-::1`.
        error.is_some_and(|error| {
            !matches!(
                error.kind(),
                ErrorKind::TimedOut | ErrorKind::PermissionDenied
            )
        })
    })
}

/// Whether a process on this host listens at an address that is configured in `other` but not in `own`.
pub(super) fn has_listener(other: &Config, own: &Config) -> bool {
    let own = urls(own);
    let mut urls = urls(other).into_iter().filter(|url| !own.contains(url));
    urls.any(|url| match url.split_once("://") {
        Some((_, address)) => {
            let mut resolved = address.to_socket_addrs().into_iter().flatten();
            resolved.any(|one| TcpStream::connect_timeout(&one, Duration::from_secs(1)).is_ok())
        }
        None => UnixStream::connect(url).is_ok(),
    })
}

/// Returns the URLs at which the server listens. The first URL that works also decides whether we use TLS for the other
/// servers of the shard. So the TLS URLs come first if those servers announce their TLS ports.
fn urls(config: &Config) -> Vec<String> {
    let at_port = |scheme: &str, hosts: Vec<String>, port: String| -> Vec<String> {
        let hosts = hosts.into_iter().filter(|_| port != "0");
        hosts
            .map(|host| format!("{scheme}://{host}:{port}"))
            .collect()
    };
    let plain = at_port(
        "redis",
        bound_hosts(config),
        config.value_or("port", "6379"),
    );
    let tls = at_port(
        "rediss",
        [certified_names(config), bound_hosts(config)].concat(),
        config.value_or("tls-port", "0"),
    );
    let mut urls = [plain, tls];
    if config.has("tls-replication", "yes") || config.has("tls-cluster", "yes") {
        urls.reverse();
    }
    let socket = config
        .path_of("unixsocket")
        .map(|path| path.display().to_string());
    urls.concat().into_iter().chain(socket).collect()
}

fn bound_hosts(config: &Config) -> Vec<String> {
    let words = config
        .last("bind")
        .map(|line| line.values.iter().map(|word| word.text().into_owned()));
    let list = words.map_or("*".to_owned(), |words| words.collect::<Vec<_>>().join(" "));
    let hosts = list
        .split_whitespace()
        .map(|host| match host.trim_start_matches('-') {
            "*" | "0.0.0.0" => "127.0.0.1",
            "::*" | "::" => "::1",
            host => host,
        });
    let mut hosts: Vec<&str> = hosts.filter(|host| is_own_name(host)).collect();
    // Try loopback addresses first, since protected mode admits only clients on loopback.
    hosts.sort_by_key(|host| {
        !host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
    });
    let in_url = |host: &str| {
        if host.contains(':') {
            format!("[{host}]")
        } else {
            host.to_owned()
        }
    };
    hosts.into_iter().map(in_url).collect()
}

/// Returns the DNS names in the server's certificate that resolve to this host. TLS verification may need a name,
/// because a certificate often covers no IP address.
fn certified_names(config: &Config) -> Vec<String> {
    let names = || -> Option<Vec<String>> {
        let pem = read_pem(&config.path_of("tls-cert-file")?).ok()?;
        let bytes = CertificateDer::from_pem_slice(&pem).ok()?;
        let certificate = EndEntityCert::try_from(&bytes).ok()?;
        let names = certificate
            .valid_dns_names()
            .filter(|name| is_own_name(name));
        Some(names.map(str::to_owned).collect())
    };
    names().unwrap_or_default()
}

/// The CA, certificate and key with which the server itself connects to others.
pub(super) fn tls_files(config: &Config) -> [Option<PathBuf>; 3] {
    let as_client = |kind| {
        let file = config.path_of(&format!("tls-client-{kind}-file"));
        let file = file.or_else(|| config.path_of(&format!("tls-{kind}-file")));
        file.filter(|_| !config.has("tls-auth-clients", "no"))
    };
    [
        config.path_of("tls-ca-cert-file"),
        as_client("cert"),
        as_client("key"),
    ]
}
