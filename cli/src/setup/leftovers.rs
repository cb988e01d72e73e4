//! Lists the settings that `remove` leaves in the configuration, and explains the effect that each still has.

use super::additions::refusal_of_writes;
use super::plan::Plan;
use crate::config::Config;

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
