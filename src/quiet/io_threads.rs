//! Finds out whether the server's I/O threads can send a reply before its write is in the AOF.
//!
//! Since Redis 8.2 and Valkey 9.1 they can, even with `appendfsync always`, so a crash can lose a lock that a client
//! holds. No later version is known to be free of that. `redis-lock setup` has the same rule.

use super::settings::{needed_replicas, syncs_every_write};
use lock::failover::trusts_own_aof;
use module_api::Context;

/// The cause, as the log and `LOCK.DOCTOR` state it.
pub(crate) const CAUSE: &str = "With io-threads above 1, this server version can reply before a write is on disk, even \
                                with appendfsync always.";

/// Does not suggest `CONFIG SET`. Redis refuses it for this setting, and on Valkey the next start would undo it.
pub(crate) const REMEDY: &str = "Set io-threads 1 in the configuration file, or on the command line if the setting is \
                                 there, and restart as the manual's upgrade.md describes.";

/// Whether I/O threads are enabled, on a version whose threads can reply before the sync.
pub(crate) fn reply_before_sync(ctx: Context<'_>) -> bool {
    let count = ctx.setting("io-threads").parse::<u64>();
    count.is_ok_and(|count| count > 1) && is_affected_server(ctx)
}

/// Whether `io-threads` alone decides if this server can rely on its AOF after a restart. False if that AOF is not
/// trusted in any case, as on a replica.
pub(crate) fn decide_aof_trust(ctx: Context<'_>) -> bool {
    is_affected_server(ctx)
        && syncs_every_write(ctx)
        && !ctx.is_replica()
        && trusts_own_aof(needed_replicas(ctx), ctx.is_in_cluster())
}

pub(super) fn warn_if_aof_untrusted(ctx: Context<'_>) {
    if reply_before_sync(ctx) && decide_aof_trust(ctx) {
        ctx.warn(&format!(
            "redis-lock: the append-only file is not trusted, since a crash can lose recent locks. {CAUSE} {REMEDY}"
        ));
    }
}

fn is_affected_server(ctx: Context<'_>) -> bool {
    is_affected_version(
        &ctx.info(c"server", c"redis_version").unwrap_or_default(),
        ctx.info(c"server", c"valkey_version").as_deref(),
    )
}

/// Valkey also reports a fixed `redis_version`. Redis numbers the pre-releases of 8.2 as 8.1.
fn is_affected_version(redis: &str, valkey: Option<&str>) -> bool {
    let (version, first) = valkey.map_or((redis, [8, 1]), |version| (version, [9, 1]));
    let numbers = version
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    numbers.ge(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn io_threads_are_distrusted_since_redis_8_2_and_valkey_9_1() {
        for version in ["7.0.6", "7.4.7", "8.0.2", "8.0.10"] {
            assert!(!is_affected_version(version, None), "{version}");
        }
        for version in ["8.1.240", "8.2.0", "8.10.2", "9.0.0", "10.0.0"] {
            assert!(is_affected_version(version, None), "{version}");
        }
        for version in ["8.1.1", "8.2.0", "9.0.3"] {
            assert!(!is_affected_version("7.2.4", Some(version)), "{version}");
        }
        for version in ["9.1.0", "9.10.0", "10.0.0"] {
            assert!(is_affected_version("7.2.4", Some(version)), "{version}");
        }
    }
}
