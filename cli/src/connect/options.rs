//! The options and variables that say where to connect.

use super::node::Node;
use super::target::Target;
use crate::failure::{Failure, Result};
use clap::Args;
use redis::{
    Client, ClientTlsConfig, ConnectionInfo, IntoConnectionInfo, RedisConnectionInfo,
    TlsCertificates,
};
use std::path::{Path, PathBuf};
use std::{env, fs};

const DEFAULT_URL: &str = "redis://127.0.0.1:6379";

#[derive(Args)]
#[group(id = "connection")]
#[command(next_help_heading = "Connection")]
pub(crate) struct Options {
    /// The server: redis://[user@]host[:port][/database], or rediss:// for TLS. Repeat it for
    /// more Sentinels, cluster nodes or coordinators
    #[arg(short, long = "url", value_name = "URL", global = true)]
    pub(crate) urls: Vec<String>,
    /// The ACL user, if the URL names none
    #[arg(long, env = "REDIS_LOCK_USER", value_name = "NAME", global = true)]
    user: Option<String>,
    /// The URLs are those of Sentinels, which know the primary by this name
    #[arg(long, env = "REDIS_LOCK_SENTINEL", value_name = "NAME", global = true)]
    sentinel: Option<String>,
    /// The ACL user on the Sentinels
    #[arg(
        long,
        env = "REDIS_LOCK_SENTINEL_USER",
        value_name = "NAME",
        global = true
    )]
    sentinel_user: Option<String>,
    /// The CA certificates, in PEM format, instead of those of the system
    #[arg(long, env = "REDIS_LOCK_CACERT", value_name = "FILE", global = true)]
    cacert: Option<PathBuf>,
    /// The client certificate, in PEM format
    #[arg(long, env = "REDIS_LOCK_CERT", value_name = "FILE", global = true)]
    cert: Option<PathBuf>,
    /// The private key of the client certificate
    #[arg(
        long = "key",
        env = "REDIS_LOCK_CERT_KEY",
        value_name = "FILE",
        global = true
    )]
    cert_key: Option<PathBuf>,
}

impl Options {
    /// Checks the options and reads the certificates, without connecting.
    pub(crate) fn target(&self) -> Result<Target> {
        let certificates = self.certificates()?;
        let mut seeds = Vec::new();
        for url in self.parse_urls()? {
            let login = url.redis_settings().clone();
            let login = complete(login, self.user.as_deref(), "REDISCLI_AUTH");
            let url = url.set_redis_settings(login);
            let client = match &certificates {
                Some(certificates) => Client::build_with_tls(url, certificates.clone()),
                None => Client::open(url),
            };
            seeds.push(Node::new(&client.map_err(Failure::usage)?));
        }
        Ok(Target {
            seeds,
            certificates,
            service: self.sentinel.clone().filter(|name| !name.is_empty()),
            sentinel_login: complete(
                RedisConnectionInfo::default(),
                self.sentinel_user.as_deref(),
                "REDIS_LOCK_SENTINEL_AUTH",
            ),
        })
    }

    fn parse_urls(&self) -> Result<Vec<ConnectionInfo>> {
        if self.urls.is_empty() {
            return match env::var("REDIS_URL") {
                Ok(list) => parse_list(&list),
                Err(env::VarError::NotPresent) => parse_list(DEFAULT_URL),
                Err(env::VarError::NotUnicode(_)) => Err(Failure::usage("REDIS_URL is not UTF-8")),
            };
        }
        let mut urls = Vec::new();
        for list in &self.urls {
            urls.extend(parse_list(list)?);
        }
        if urls
            .iter()
            .any(|url| url.redis_settings().password().is_some())
        {
            return Err(Failure::usage(
                "everybody on this machine can see a password on the command line: \
                 put it into REDISCLI_AUTH",
            ));
        }
        Ok(urls)
    }

    fn certificates(&self) -> Result<Option<TlsCertificates>> {
        let client_tls = match (&self.cert, &self.cert_key) {
            (Some(cert), Some(key)) => Some(ClientTlsConfig {
                client_cert: read(cert)?,
                client_key: read(key)?,
            }),
            (None, None) if self.cacert.is_none() => return Ok(None),
            (None, None) => None,
            _ => return Err(Failure::usage("--cert and --key must be given together")),
        };
        let root_cert = self.cacert.as_deref().map(read).transpose()?;
        Ok(Some(TlsCertificates {
            client_tls,
            root_cert,
        }))
    }
}

/// Splits only at commas that a scheme follows, since a password may contain commas too.
fn parse_list(list: &str) -> Result<Vec<ConnectionInfo>> {
    let mut urls: Vec<String> = Vec::new();
    for part in list.split(',') {
        match urls.last_mut() {
            Some(url) if !part.contains("://") => url.extend([",", part]),
            _ => urls.push(part.to_owned()),
        }
    }
    let parse = |url: String| {
        url.into_connection_info().map_err(|error| {
            Failure::usage(format!("expected a URL such as {DEFAULT_URL}: {error}"))
        })
    };
    urls.into_iter().map(parse).collect()
}

/// Adds the user and the password, where the login lacks them.
fn complete(
    mut login: RedisConnectionInfo,
    user: Option<&str>,
    password_variable: &str,
) -> RedisConnectionInfo {
    if let Some(user) = user.filter(|user| !user.is_empty() && login.username().is_none()) {
        login = login.set_username(user);
    }
    let password = env::var(password_variable).unwrap_or_default();
    // Without any password, redis-rs would skip AUTH and act as the default user.
    if login.password().is_none() && (!password.is_empty() || login.username().is_some()) {
        login = login.set_password(password);
    }
    // CLIENT SETINFO would fill the ACL log for users with few rights.
    login.set_skip_set_lib_name()
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(|error| Failure::usage(error).context(path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_in_a_password_separates_nothing() {
        let urls = parse_list("redis://:a,b@127.0.0.1:1,rediss://127.0.0.1:2").unwrap();
        assert_eq!(urls.len(), 2);
        assert_eq!(urls[0].redis_settings().password(), Some("a,b"));
    }
}
