//! Checks that a server can load the module, and keep its locks.

use super::instance::{Running, TOO_OLD};
use super::plan::{NEEDS_ROOT, Plan};
use crate::config::Config;
use crate::deployment::{Info, Level, wording};
use crate::text::shown;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The commands with which the module stores and replicates locks.
const NEEDED_COMMANDS: [&str; 8] = [
    "SET",
    "DEL",
    "PEXPIREAT",
    "HSET",
    "ZADD",
    "ZREM",
    "MULTI",
    "EXEC",
];

pub(super) fn check(config: &Config, running: &Running, level: Level, plan: &mut Plan) {
    let info = &running.info;
    if !info.has_module() && is_too_old(info) {
        plan.refuse(TOO_OLD);
    }
    check_eviction(config, info, level, plan);
    let hidden: Vec<&str> = NEEDED_COMMANDS
        .into_iter()
        .filter(|name| config.hides(name))
        .collect();
    if !hidden.is_empty() {
        plan.warn(format!(
            "rename-command hides {}, with which the module stores and replicates locks. See \"A renamed \
             command\" in the manual's operations.md.",
            hidden.join(", ")
        ));
    }
    if config.value_or("timeout", "0") != "0" {
        plan.warn("The server closes idle connections, and then stops renewing their WATCHDOG locks. The doctor asks for timeout 0.");
    }
    if config.has("tcp-keepalive", "0") {
        plan.warn("The server does not detect dead clients, so they stay in the queues of locks. The doctor asks for tcp-keepalive 20.");
    }
}

/// Checks the policy that the server has now, and the one that its next start would have.
fn check_eviction(config: &Config, info: &Info, level: Level, plan: &mut Plan) {
    let has_limit = config
        .value_or("maxmemory", "0")
        .contains(|digit| ('1'..='9').contains(&digit));
    let now = (info.field("maxmemory") != "0").then(|| info.field("maxmemory_policy").to_owned());
    let saved = has_limit.then(|| {
        config
            .value_or("maxmemory-policy", "noeviction")
            .to_ascii_lowercase()
    });
    let evicting: Vec<String> = [now, saved]
        .into_iter()
        .flatten()
        .filter(|policy| policy != "noeviction")
        .collect();
    if evicting.is_empty() {
        return;
    }
    let evicts_locks_last =
        |policy: &String| matches!(policy.as_str(), "allkeys-lru" | "allkeys-lfu");
    let other_policies = match level {
        Level::BestEffort if evicting.iter().all(evicts_locks_last) => {
            return plan.warn(wording::EVICTION_NOTE);
        }
        Level::BestEffort => " The best-effort level also accepts allkeys-lru and allkeys-lfu.",
        Level::Strict => "",
    };
    plan.refuse(format!(
        "The server evicts keys when it is full, which frees locks that are held. Use another server for locks. Or \
         move any cache elsewhere, send CONFIG SET maxmemory-policy noeviction, and put that into the file. A full \
         server then refuses writes.{other_policies}"
    ));
}

fn is_too_old(info: &Info) -> bool {
    match info.version("valkey_version") {
        valkey if valkey.is_empty() => info.version("redis_version") < vec![7, 0, 6],
        valkey => valkey < vec![8, 1],
    }
}

/// Checks the module's file, since a server that fails to load a module does not start.
pub(super) fn check_module(path: &Path, running: &Running, plan: &mut Plan) {
    let name = shown(path);
    let Some(metadata) = fs::metadata(path).ok().filter(fs::Metadata::is_file) else {
        return plan.refuse(format!(
            "There is no module at {name}, so the server would not start. Install the package, or give the module's \
             path with --module."
        ));
    };
    if metadata.mode() & 0o111 == 0 {
        return plan.refuse(format!(
            "{name} is not executable, so the server would not start. Give it the mode 755."
        ));
    }
    let Some(process) = &running.process else {
        return plan.skip("whether the server may read the module", NEEDS_ROOT);
    };
    if !process.may_read(path) || is_on_noexec_mount(&process.view(path)) {
        plan.refuse(format!(
            "The server's user or service may not read and execute {name}, so the server would not start. Install \
             the module in /usr/lib/redis/modules, with the mode 755."
        ));
    }
}

/// Whether `path` is on a `noexec` mount. systemd's `NoExecPaths` creates such mounts, and Debian's unit uses that
/// setting.
#[cfg(target_os = "linux")]
fn is_on_noexec_mount(path: &Path) -> bool {
    use rustix::fs::{StatVfsMountFlags, statvfs};
    statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC))
}

#[cfg(not(target_os = "linux"))]
fn is_on_noexec_mount(_: &Path) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_too_old_rejects_servers_below_the_documented_minimum() {
        for (fields, expected) in [
            ("redis_version:6.2.14", true),
            ("redis_version:7.0.4", true),
            ("redis_version:7.0.15", false),
            ("redis_version:7.2.4\r\nvalkey_version:8.0.1", true),
            ("redis_version:7.2.4\r\nvalkey_version:8.1.0", false),
        ] {
            assert_eq!(
                is_too_old(&Info(redis::Value::BulkString(fields.into()))),
                expected,
                "{fields}"
            );
        }
    }
}
