//! Checks that a server would come back from a restart with its data.

use super::differences;
use super::instance::Running;
use super::plan::Plan;
use crate::config::Config;
use crate::config::words::Word;
use crate::deployment::Info;
use crate::doctor;
use crate::reply::info_lines;
use crate::text::shown;

pub(super) const NEEDS_ROOT: &str =
    "run this command as root on the server's host, or as its user in its container.";

const ON_TERM: &str = "shutdown-on-sigterm";

pub(super) fn check(config: &Config, running: &mut Running, plan: &mut Plan) {
    check_persistence(config, running, plan);
    differences::check(config, running, plan);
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

/// Checks what the files of a stopped server show.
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

/// Checks a server whose data survives the restart only in the snapshot that it writes when it stops.
fn check_final_snapshot(config: &Config, running: &Running, plan: &mut Plan) {
    let Running { info, settings, .. } = running;
    let saved = |name| {
        let words = config.last(name).into_iter().flat_map(|line| &line.values);
        words.map(Word::text).collect::<Vec<_>>().join(" ")
    };
    let current = |name| settings.get(name).unwrap_or_else(|| saved(name));
    let points = settings.get("save");
    let has_snapshots = points
        .as_ref()
        .map_or(config.has_snapshots(), |points| !points.is_empty());
    let on_term = current(ON_TERM);
    if !saves_at_stop(has_snapshots, &on_term) {
        return plan.refuse(unsaved_data(has_flag(&on_term, "nosave"), points.is_some()));
    }
    if !saves_at_stop(config.has_snapshots(), &saved(ON_TERM)) {
        let lacks_points = has_snapshots && !config.has_snapshots();
        let name = if lacks_points { "save" } else { ON_TERM };
        let line = format!("{name} {}", current(name));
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
    if points.is_none() && plan.next_step.is_some() {
        // The file may have got its `save` line since the server was started.
        plan.next_step = Some(
            "Stop the server with SHUTDOWN SAVE, and start it again. A plain restart saves the data only if the \
             server was started with the file's save lines, which cannot be checked."
                .to_owned(),
        );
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

/// Never advises a snapshot without save points. It would be loaded again at every later start, with keys long deleted.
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
