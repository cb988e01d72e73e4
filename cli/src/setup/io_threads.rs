//! Finds out whether I/O threads can send a reply before its write is in the AOF, despite `appendfsync always`.
//!
//! The module has the same rule in `src/quiet/io_threads.rs`, but may not be loaded yet.

use super::instance::Running;
use crate::config::Config;
use crate::deployment::{Info, Server, wording};
use crate::reply::{items, text};

const IO_THREADS: &str = "io-threads";

pub(super) const WARNING: &str = "With io-threads above 1, this server version can reply before a write is on disk, \
                                  even with appendfsync always. A single server then needs max-ttl, and a quorum's \
                                  node pauses its voting after each start. To avoid both, change each io-threads in \
                                  the configuration files and on the command line to 1, restart as the manual's \
                                  upgrade.md describes, and run this command again.";

/// Whether the server may have such threads after its next start.
pub(super) fn reply_before_sync(config: &Config, running: &Running) -> bool {
    let configured = config.value_or(IO_THREADS, "1").parse::<u64>().ok();
    // The process title can hide `--io-threads`, which only the running value then reveals.
    let hidden = running
        .settings
        .number(IO_THREADS)
        .filter(|_| !running.knows_command_line);
    configured.max(hidden) > Some(1) && is_affected_version(&running.info)
}

/// Whether a server with such threads is known to be a quorum's node. `lock_votes` alone misses an idle node, and one
/// that has paused its voting since its start.
pub(super) fn is_quorum_node(running: &Running) -> bool {
    let doctor_says_so = || {
        let reply = Server::new(running.node().clone()).call("LOCK.DOCTOR");
        reply.is_ok_and(|reply| {
            let mut lines = items(&reply).iter().filter_map(text);
            lines.any(|line| wording::is_node_with_io_threads(&line))
        })
    };
    running.info.has_module() && (running.info.field("lock_votes") != "0" || doctor_says_so())
}

/// Redis numbers the pre-releases of 8.2 as 8.1.
fn is_affected_version(info: &Info) -> bool {
    match info.version("valkey_version") {
        valkey if valkey.is_empty() => info.version("redis_version") >= vec![8, 1],
        valkey => valkey >= vec![9, 1],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis::Value;

    #[test]
    fn io_threads_need_max_ttl_since_redis_8_2_and_valkey_9_1() {
        for (text, expected) in [
            ("redis_version:7.4.7", false),
            ("redis_version:8.0.10", false),
            ("redis_version:8.1.240", true),
            ("redis_version:8.2.0", true),
            ("redis_version:8.10.2", true),
            ("redis_version:7.2.4\r\nvalkey_version:9.0.3", false),
            ("redis_version:7.2.4\r\nvalkey_version:9.1.0", true),
            ("redis_version:7.2.4\r\nvalkey_version:10.0.0", true),
        ] {
            let info = Info(Value::BulkString(text.into()));
            assert_eq!(is_affected_version(&info), expected, "{text}");
        }
    }
}
