//! Formats locks as text: a table with one row per lock, or the details of one lock.

use super::lock::{Holder, Lock};
use super::quorum::Part;
use super::snapshot::Snapshot;
use crate::output::columns;
use crate::text::duration;
use std::fmt::Display;

pub(crate) const HEADINGS: [&str; 7] = [
    "KEY", "MODE", "HOLDERS", "WAITERS", "TTL", "HELD", "WATCHED",
];

/// The maximum number of owners listed in one cell.
const NAMES: usize = 3;

/// Shown in place of an unknown number.
const UNKNOWN: &str = "?";

/// Formats a count, or returns `?` if it is unknown.
pub(crate) fn count(count: Option<impl Display>) -> String {
    count.map_or_else(|| UNKNOWN.to_owned(), |count| count.to_string())
}

/// Returns a lock's table row, with one cell for each of [`HEADINGS`].
pub(crate) fn line(lock: &Lock) -> [String; 7] {
    let holder = |holder: &Holder| times(&holder.owner, holder.permits.unwrap_or(holder.holds));
    let holding = usize::try_from(lock.holder_count).unwrap_or_default();
    let holders = names(
        lock.holders.iter().map(holder),
        holding.max(lock.holders.len()),
    );
    let queue = lock
        .queue
        .iter()
        .map(|waiter| times(&waiter.owner, waiter.permits.unwrap_or(1)));
    [
        lock.key.clone(),
        mode(lock).to_owned(),
        holders,
        match lock.waiters.and_then(|count| usize::try_from(count).ok()) {
            None => UNKNOWN.to_owned(),
            Some(0) => String::new(),
            Some(waiting) => format!("{waiting}: {}", names(queue, waiting)),
        },
        ttl(lock.ttl),
        lock.age.map(duration).unwrap_or_default(),
        match lock.watches.len() {
            0 => String::new(),
            _ => "yes".to_owned(),
        },
    ]
}

/// Appends a count of holds or permits to `text`, as in `alice x2`. A count of 1 is omitted.
fn times(text: &str, count: i64) -> String {
    match count {
        1 => text.to_owned(),
        _ => format!("{text} x{count}"),
    }
}

/// Joins the first few names, and appends `+N` for the rest.
fn names(names: impl Iterator<Item = String>, count: usize) -> String {
    let mut shown: Vec<String> = names.take(NAMES).collect();
    let more = count.saturating_sub(shown.len());
    if more > 0 {
        shown.push(format!("+{more}"));
    }
    shown.join(", ")
}

fn mode(lock: &Lock) -> &str {
    match (lock.mode.as_deref(), lock.layout.as_deref()) {
        (None, _) => "free",
        (Some(mode), Some("module") | None) => mode,
        (Some(_), Some(layout)) => layout,
    }
}

pub(crate) fn ttl(ms: i64) -> String {
    match ms {
        -1 => "for ever".to_owned(),
        ..0 => String::new(),
        _ => duration(ms),
    }
}

/// Returns the summary line above the table. Unknown numbers are shown as `?`.
pub(crate) fn summary(snapshot: &Snapshot) -> String {
    let held = match snapshot
        .locks
        .iter()
        .filter(|lock| !lock.holders.is_empty())
        .count()
    {
        0 if snapshot.scan.has_gaps => UNKNOWN.to_owned(),
        count if snapshot.scan.is_complete => count.to_string(),
        count => format!("{count}+"),
    };
    let nodes = match snapshot.nodes.as_slice() {
        [node] if snapshot.part != Part::None => format!("  quorum node {node}"),
        [] | [_] => String::new(),
        nodes => format!("  nodes {}", nodes.len()),
    };
    let quiet = match snapshot.figure("quiet_ms") {
        None | Some(0) => String::new(),
        // The server does not know for how long.
        Some(1) => "  quiet".to_owned(),
        Some(ms) => format!(
            "  quiet {}",
            duration(i64::try_from(ms).unwrap_or(i64::MAX))
        ),
    };
    let figure = |name| count(snapshot.figure(name));
    format!(
        "{}{nodes}{quiet}  held {held}  contended {}  watched {}  waiters {}  kept {}  keys {}",
        snapshot.server,
        figure("contended_keys"),
        figure("watchdogs"),
        figure("waiters"),
        figure("kept_places"),
        count(snapshot.scan.keys),
    )
}

/// Formats the table of locks, with one row per lock. Adds a `NODE` column if the snapshot covers several nodes.
pub(crate) fn rows(snapshot: &Snapshot) -> Vec<String> {
    let mut rows = columns(HEADINGS, snapshot.locks.iter().map(line));
    if snapshot.nodes.len() <= 1 {
        return rows;
    }
    let headings = rows.remove(0);
    let rows = rows.into_iter().zip(&snapshot.locks);
    columns(
        [&headings, "NODE"],
        rows.map(|(row, lock)| [row, lock.node.clone()]),
    )
}

/// Formats the details of one lock, with tables of its holders and waiters. The owner is the last column, since it can
/// be long.
pub(crate) fn details(lock: &Lock) -> Vec<String> {
    let mut lines = vec![
        format!("key      {}", lock.key),
        format!("node     {}", lock.node),
        format!("mode     {}", mode(lock)),
        format!("holders  {}", lock.holder_count),
    ];
    lines.extend(lock.permits.map(|permits| format!("permits  {permits}")));
    lines.push(format!("waiters  {}", count(lock.waiters)));
    lines.extend(lock.age.map(|age| format!("held     {}", duration(age))));
    if !lock.holders.is_empty() {
        let rows = lock.holders.iter().map(|holder| {
            let token = holder
                .token
                .map(|token| token.to_string())
                .unwrap_or_default();
            [
                token,
                ttl(holder.ttl),
                holder.permits.unwrap_or(holder.holds).to_string(),
                holder.owner.clone(),
            ]
        });
        lines.push(String::new());
        // A holder of a shared lock always has exactly one hold, so the `HOLDS` column can show its permits instead.
        let counted = lock.permits.map_or("HOLDS", |_| "PERMITS");
        lines.extend(columns(["TOKEN", "TTL", counted, "HOLDER"], rows));
    }
    lines.extend(queue(lock));
    lines
}

/// Formats the table of a lock's waiters, preceded by an empty line. Returns no lines if the queue is empty.
pub(crate) fn queue(lock: &Lock) -> Vec<String> {
    if lock.queue.is_empty() {
        return Vec::new();
    }
    let rows = lock.queue.iter().map(|waiter| {
        let client = waiter.client_id.map(|id| id.to_string());
        [
            duration(waiter.waited),
            times(&waiter.mode, waiter.permits.unwrap_or(1)),
            client.unwrap_or_else(|| "quorum".to_owned()),
            waiter.owner.clone(),
        ]
    });
    let mut lines = vec![String::new()];
    lines.extend(columns(["WAITED", "MODE", "CLIENT", "WAITER"], rows));
    lines
}
