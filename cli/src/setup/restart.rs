//! Checks that a server would come back from a restart with its data.

use super::instance::Running;
use super::plan::Plan;
use super::{differences, drift};
use crate::config::Config;
use crate::config::words::Word;
use crate::deployment::Info;
use crate::doctor;
use crate::reply::info_lines;
use crate::text::shown;

const ON_TERM: &str = "shutdown-on-sigterm";

/// The plan warns if a snapshot has taken more seconds than this. It is half of the shortest common stop timeout, the
/// 10 seconds of Docker and supervisord.
const SLOW_SNAPSHOT_S: u64 = 5;

pub(super) fn check(config: &Config, running: &mut Running, plan: &mut Plan) {
    check_persistence(config, running, plan);
    warn_of_slow_snapshot(config, running, plan);
    differences::check(config, running, plan);
    drift::check(config, running, plan);
    if running.info.field("aof_enabled") == "1" {
        let (problems, warnings) =
            doctor::check_append_only_file(&mut running.server, &running.info);
        for problem in problems {
            plan.refuse(problem);
        }
        for warning in warnings {
            plan.warn(warning);
        }
    }
}

/// Runs the checks that are possible for a stopped server, using only its files.
pub(super) fn check_stopped(config: &Config, plan: &mut Plan) {
    plan.skip(
        "whether the server starts as it was running",
        "the plan shows that only before the server is stopped.",
    );
    if config.has("appendonly", "yes")
        && config.append_only_file().is_none()
        && config.snapshot().is_file()
    {
        plan.refuse(format!(
            "The configuration has appendonly yes, but there is no append-only file, so the server would start empty \
             beside {}. Change that line to appendonly no.",
            shown(&config.snapshot())
        ));
    }
}

fn check_persistence(config: &Config, running: &Running, plan: &mut Plan) {
    let info = &running.info;
    let has_file = info.field("aof_enabled") == "1";
    // A replica that is in sync gets its data back from its primary.
    if !has_file && has_data(info) && !info.is_linked() {
        check_final_snapshot(config, running, plan);
    }
    if config.path_of("preload-file").is_some() {
        plan.warn("With preload-file, a restart loads that file instead of the server's data. Delete that line to keep the data.");
    }
    for (field, what) in [
        ("rdb_last_bgsave_status", "snapshot"),
        ("aof_last_write_status", "write to its append-only file"),
    ] {
        if info.field(field) == "err" {
            plan.refuse(format!(
                "The server's last {what} failed, so a restart can lose data. Its log has the cause. Fix that, until \
                 INFO shows {field}:ok."
            ));
        }
    }
    let is_set = |field| !["", "0"].contains(&info.field(field));
    let is_unfinished = is_set("aof_rewrite_in_progress")
        || is_set("aof_rewrite_scheduled")
        || info.field("aof_last_bgrewrite_status") == "err";
    if has_file && is_unfinished && !is_set("aof_base_size") {
        plan.refuse("The server's first append-only file is not complete, so a restart would lose data. Wait, and see its log if that lasts.");
    }
    if is_set("loading") {
        plan.refuse("The server is still loading its data. Wait until it has finished.");
    }
}

/// Whether the running server would have all its data after a plain restart, without the help of a primary.
pub(super) fn keeps_data(config: &Config, running: &Running) -> bool {
    (running.info.field("aof_enabled") == "1" || saves_at_term(config, running))
        && config.path_of("preload-file").is_none()
}

/// Warns if snapshots are slow. A service manager kills a server that takes too long to save, and restarts one that
/// takes too long to load.
fn warn_of_slow_snapshot(config: &Config, running: &Running, plan: &mut Plan) {
    // A rewrite of the append-only file begins with a snapshot too.
    let fields = [
        "rdb_last_bgsave_time_sec",
        "rdb_current_bgsave_time_sec",
        "aof_last_rewrite_time_sec",
    ];
    let times = fields
        .iter()
        .flat_map(|name| running.info.field(name).parse::<u64>());
    let Some(seconds) = times.max().filter(|seconds| *seconds > SLOW_SNAPSHOT_S) else {
        return;
    };
    let effect = if saves_at_term(config, running) {
        "A stop writes another, and a start can take as long. A stop that is cut short can lose the newest writes, and \
         a start that is cut short can repeat for ever."
    } else {
        "A start can take as long, and can repeat for ever if it is cut short."
    };
    let limits = match &running.unit {
        Some(unit) => format!(
            "{} has TimeoutStopSec={} and TimeoutStartSec={}.",
            unit.name,
            unit.property("TimeoutStopUSec"),
            unit.property("TimeoutStartUSec")
        ),
        None => "By default, Docker and supervisord allow 10 seconds for a stop, and systemd 90 for a stop or a start."
            .to_owned(),
    };
    plan.warn(format!(
        "A snapshot of this server has taken {seconds} seconds. {effect} {limits} Raise any limit that is not well \
         above that time."
    ));
}

fn saved_value(config: &Config, name: &str) -> String {
    let words = config.last(name).into_iter().flat_map(|line| &line.values);
    words.map(Word::text).collect::<Vec<_>>().join(" ")
}

/// Returns the running server's value of the setting `name`, or the configured value if the server does not report it.
fn current_value(config: &Config, running: &Running, name: &str) -> String {
    let value = running.settings.get(name);
    value.unwrap_or_else(|| saved_value(config, name))
}

fn takes_snapshots(config: &Config, running: &Running) -> bool {
    let points = running.settings.get("save");
    points.map_or(config.has_snapshots(), |points| !points.is_empty())
}

fn saves_at_term(config: &Config, running: &Running) -> bool {
    saves_at_stop(
        takes_snapshots(config, running),
        &current_value(config, running, ON_TERM),
    )
}

/// Checks a server whose data survives the restart only in the snapshot that it writes when it stops.
fn check_final_snapshot(config: &Config, running: &Running, plan: &mut Plan) {
    let Running { info, settings, .. } = running;
    let current = |name| current_value(config, running, name);
    let points = settings.get("save");
    let has_snapshots = takes_snapshots(config, running);
    if !saves_at_term(config, running) {
        let has_nosave = has_flag(&current(ON_TERM), "nosave");
        plan.cover(if has_nosave { ON_TERM } else { "save" });
        return plan.refuse(unsaved_data(has_nosave, points.is_some()));
    }
    if !saves_at_stop(config.has_snapshots(), &saved_value(config, ON_TERM)) {
        let lacks_points = has_snapshots && !config.has_snapshots();
        let name = if lacks_points { "save" } else { ON_TERM };
        let line = format!("{name} {}", current(name));
        plan.cover(name);
        plan.refuse(format!(
            "The server saves when it stops, but would not after this restart. The next one would then lose writes, \
             and load an old snapshot. {}",
            differences::remedy(config, running, name, &line)
        ));
    }
    if !saves_at_stop(has_snapshots, &current("shutdown-on-sigint")) {
        plan.warn(
            "The server does not save at SIGINT or Ctrl-C. Stop it with SIGTERM or SHUTDOWN SAVE.",
        );
    }
    if info.field("rdb_saves") == "0" && info.field("rdb_changes_since_last_save") != "0" {
        plan.skip(
            "whether the server can write a snapshot",
            "it has tried none so far. Send BGSAVE, and run this command again when that has ended.",
        );
    }
    // `rdb_saves` rises when a snapshot starts, and `rdb_last_bgsave_status` is `ok` until one has failed.
    if info.field("rdb_saves") == "1" && info.field("rdb_bgsave_in_progress") == "1" {
        plan.skip(
            "whether the server can write a snapshot",
            "it is still writing its first. Wait until INFO persistence shows rdb_bgsave_in_progress:0, and run this \
             command again.",
        );
    }
    if points.is_none() {
        // `CONFIG GET save` is unavailable, and the file's `save` line may have been added after the server started.
        let cause = "A plain restart saves the data only if the server was started with the file's save lines, which \
                     cannot be checked.";
        // A plan without changes warns too, because the manual restarts the server after any `--yes` that succeeds.
        plan.warn(format!(
            "When it is time to restart the server, stop it with SHUTDOWN SAVE instead, and start it again. {cause}"
        ));
        if let Some(step) = &mut plan.next_step {
            *step = format!("Stop the server with SHUTDOWN SAVE, and start it again. {cause}");
        }
    }
}

/// `flags` is the value of `shutdown-on-sigterm` or `shutdown-on-sigint`.
fn saves_at_stop(has_snapshots: bool, flags: &str) -> bool {
    has_flag(flags, "save") || has_snapshots && !has_flag(flags, "nosave")
}

fn has_flag(flags: &str, wanted: &str) -> bool {
    flags
        .split(' ')
        .any(|flag| flag.eq_ignore_ascii_case(wanted))
}

/// Builds the message for a server that would not save at shutdown. It never recommends a one-off snapshot without save
/// points, because every later start would load that snapshot again, with keys that were deleted long ago.
fn unsaved_data(has_nosave: bool, has_config: bool) -> String {
    let (fault, setting, line) = if has_nosave {
        (
            "has shutdown-on-sigterm nosave, so a restart loses all writes since its last snapshot",
            "shutdown-on-sigterm default",
            "shutdown-on-sigterm default",
        )
    } else {
        (
            "has data, but neither snapshots nor an append-only file, so a restart loses that data",
            "save \"3600 1\"",
            "save 3600 1",
        )
    };
    if has_config {
        format!(
            "The server {fault}. To prevent that, send CONFIG SET {setting}, and append {line} to the file."
        )
    } else {
        format!(
            "The server {fault}. To prevent that, append {line} to the file. The running server does not read that \
             line, so also stop it with SHUTDOWN SAVE instead of a plain restart."
        )
    }
}

fn has_data(info: &Info) -> bool {
    let has_keys = info_lines(&info.0)
        .any(|(name, counts)| name.starts_with("db") && counts.starts_with("keys="));
    has_keys || !["", "0"].contains(&info.field("number_of_functions"))
}
