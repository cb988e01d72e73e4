//! The settings of a running server.

use crate::deployment::{Info, Server};
use crate::failure::{Failure, Result};
use crate::reply::{bytes, field};
use redis::Value;

pub(super) const MAX_TTL: &str = "lock.max-ttl";
pub(super) const MIN_REPLICAS: &str = "min-replicas-to-write";
pub(super) const MIGRATION: &str = "cluster-allow-replica-migration";
pub(super) const KEEPALIVE: &str = "tcp-keepalive";
pub(super) const MAX_LAG: &str = "min-replicas-max-lag";

const PATTERNS: &str = "append* save shutdown-on-* dir dbfilename databases cluster-* masterauth masteruser \
                        tls-replication io-threads min-replicas-* tcp-keepalive lock.max-ttl";

pub(super) struct Settings {
    /// The reply to `CONFIG GET`.
    config: Result<Value>,
    /// The reply to `LOCK.DOCTOR SETTINGS`, which reports a few settings even if `CONFIG` is disabled or renamed.
    module: Option<Value>,
}

impl Settings {
    pub(super) fn read(server: &mut Server, info: &Info) -> Self {
        let patterns: Vec<&str> = PATTERNS.split(' ').collect();
        let config = server.call(("CONFIG", "GET", patterns)).map_err(|failure| {
            // Replace the server's error message, which would repeat all the patterns.
            if failure.to_string().contains("unknown command") {
                Failure::failed("CONFIG is disabled or renamed.")
            } else {
                failure
            }
        });
        let module = info
            .has_module()
            .then(|| server.call(("LOCK.DOCTOR", "SETTINGS")).ok())
            .flatten();
        Self { config, module }
    }

    pub(super) fn bytes(&self, name: &str) -> Option<&[u8]> {
        let mut replies = self.config.iter().chain(&self.module);
        replies.find_map(|reply| field(reply, name)).and_then(bytes)
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(self.bytes(name)?).into_owned())
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    /// The reason why `CONFIG GET` failed.
    pub(super) fn failure(&self) -> Option<&Failure> {
        self.config.as_ref().err()
    }

    /// Whether the module is recent enough to read the server's command line.
    pub(super) fn has_recent_module(&self) -> bool {
        self.module.is_some()
    }
}
