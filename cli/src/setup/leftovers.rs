//! Lists what `remove` leaves: the journal, and settings with the effect that each still has.

use super::additions::refusal_of_writes;
use super::plan::Plan;
use crate::config::{Config, matching};
use crate::text::shown;

/// Describes the effect of a setting, given its value.
type Effect = fn(&str) -> String;

/// The server settings that the manual and `setup` recommend, each with its default and its effect. `remove` leaves
/// them alone, because the operator may have set them before installing the module, or may rely on them now.
const ADVISED: [(&str, &str, Effect); 6] = [
    ("min-replicas-to-write", "0", refusal_of_writes),
    ("min-replicas-max-lag", "10", |seconds| match seconds {
        "0" => "This switches min-replicas-to-write off.".to_owned(),
        _ => format!(
            "For min-replicas-to-write, a replica that has been silent for {seconds} seconds does not count."
        ),
    }),
    ("cluster-allow-replica-migration", "yes", |_| {
        "The cluster sends no spare replica to a primary that has lost its own.".to_owned()
    }),
    ("tcp-keepalive", "300", |seconds| match seconds {
        "0" => "The server does not notice dead clients.".to_owned(),
        _ => format!("The server probes connections that have been idle for {seconds} seconds."),
    }),
    ("appendonly", "no", |_| {
        "The server keeps its data in the append-only file.".to_owned()
    }),
    ("appendfsync", "everysec", |value| match value {
        "always" => "With the append-only file, every write waits for the disk.".to_owned(),
        _ => "The system decides when the append-only file reaches the disk.".to_owned(),
    }),
];

pub(super) fn name(config: &Config, plan: &mut Plan) {
    name_settings(config, plan);
    name_journal(config, plan);
}

/// `remove` does not delete the journal, since the server needs it until it has started without the module.
fn name_journal(config: &Config, plan: &mut Plan) {
    let (id, whose) = match config.port() {
        Some(port) => (port, ""),
        None => (
            "socket-*".to_owned(),
            " If servers share this folder, each one's log names its own.",
        ),
    };
    let files = matching(&config.dir, &format!("redis-lock-{id}.journal"));
    if !files.is_empty() {
        let heading = format!(
            "The journal of held locks stays. Delete it once the server runs without the module.{whose}"
        );
        plan.section(heading, files.iter().map(|file| shown(file)));
    }
}

fn name_settings(config: &Config, plan: &mut Plan) {
    let mut lines = Vec::new();
    for (name, default, effect) in ADVISED {
        let value = config.value_or(name, default).to_lowercase();
        let Some(line) = config.last(name).filter(|_| value != default) else {
            continue;
        };
        let step = if name == "appendonly" {
            "Keep this line: without it, a start loads an older snapshot, or nothing.".to_owned()
        } else if config.all(name).count() > 1 {
            format!("To end that, delete every {name} line before the next start.")
        } else {
            "To end that, delete this line before the next start.".to_owned()
        };
        lines.push(format!("# {} {step}", effect(&value)));
        lines.push(format!("{name} {value}, {}", config.place(line)));
    }
    if !lines.is_empty() {
        let heading = "These settings stay, although they may have come with the module:";
        plan.section(heading.to_owned(), lines);
    }
}
