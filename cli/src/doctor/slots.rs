//! Finds cluster slots that an interrupted migration has left open (migrating or importing).

use super::member::Member;
use crate::connect::in_parallel;
use crate::connect::node_table::{NodeTable, OpenSlot};
use crate::deployment::{Info, wait_for};
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

/// How long to watch a migrating slot before reporting it as stuck. A running reshard is expected to finish the slot,
/// or to move more of its keys, within this time.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The slots that stayed in the migrating or importing state on one node for the whole [`PROGRESS_TIMEOUT`].
struct Kept {
    table: NodeTable,
    slots: Vec<OpenSlot>,
    has_moved_keys: bool,
}

/// Reports the slots that stay in the migrating or importing state. Each is reported once, although both its source and
/// its destination list it. The first member of each shard is its primary.
pub(super) fn judge(mut shards: Vec<&mut Vec<Member>>) {
    let kept = in_parallel(&mut shards, |members| watch(members.first_mut()?));
    let moving = kept.iter().flatten().filter(|kept| kept.has_moved_keys);
    let moving = moving.flat_map(|kept| &kept.slots);
    let moving: BTreeSet<u16> = moving.map(|slot| slot.number).collect();
    let mut named = BTreeSet::new();
    for (members, kept) in shards.iter_mut().zip(kept) {
        let Some(((primary, replicas), kept)) = members.split_first_mut().zip(kept) else {
            continue;
        };
        for slot in &kept.slots {
            let number = slot.number;
            if moving.contains(&number) {
                if named.insert(number) {
                    primary.report.warnings.push(format!(
                        "The slot {number} is open, and keys are moving. Ask again when the reshard has ended."
                    ));
                }
                continue;
            }
            if slot.is_leaving() && !replicas.iter_mut().all(|replica| knows_of(replica, slot)) {
                primary.unshared_moves.push(number);
            }
            if named.insert(number) {
                let remedy = kept.table.remedy(slot);
                let problem = format!(
                    "The slot {number} stays open, as after an interrupted reshard. {remedy}"
                );
                primary.report.problems.push(problem);
            }
        }
    }
    for (primary, replicas) in shards
        .into_iter()
        .filter_map(|members| members.split_first_mut())
    {
        for replica in replicas {
            judge_replica(primary, replica, &mut named);
        }
    }
}

/// Reports slots that are migrating or importing on `replica` but not on its primary. Valkey applies `CLUSTER SETSLOT`
/// on the replicas first, so an interrupted migration can leave that state.
fn judge_replica(primary: &mut Member, replica: &mut Member, named: &mut BTreeSet<u16>) {
    let Some(table) = open_only_on_replica(primary, replica, named) else {
        return;
    };
    for slot in &table.own.open_slots {
        named.insert(slot.number);
        replica.report.problems.push(format!(
            "The slot {} stays open on this replica, as after an interrupted reshard. {}",
            slot.number,
            table.remedy(slot)
        ));
    }
}

/// Returns a Valkey replica's node table, with `open_slots` reduced to the slots that are stuck migrating or importing
/// on the replica alone. Slots in `named` are left out, since they have been reported already.
fn open_only_on_replica(
    primary: &mut Member,
    replica: &mut Member,
    named: &BTreeSet<u16>,
) -> Option<NodeTable> {
    if replica.field("valkey_version").is_empty() {
        return None;
    }
    let open = read_table(replica)?.own.open_slots;
    if open.iter().all(|slot| named.contains(&slot.number)) {
        return None;
    }
    let kept = watch(replica)?.slots;
    let on_primary = read_table(primary)?.own.open_slots;
    // A lagging replica may still list a migration that the primary has finished. To avoid reporting that as stuck,
    // wait until the replica reaches the primary's current offset, and then read its slots again.
    let offset = primary.server.info().ok()?.offset();
    let caught_up = wait_for("the replica to catch up", PROGRESS_TIMEOUT, || {
        let info = replica.server.info()?;
        Ok((info.is_linked() && info.offset() >= offset).then_some(()))
    });
    if let Err(failure) = caught_up {
        replica.report.skip("look for open slots", failure);
        return None;
    }
    let mut table = read_table(replica)?;
    table.own.open_slots.retain(|slot| {
        kept.contains(slot) && !on_primary.contains(slot) && !named.contains(&slot.number)
    });
    Some(table)
}

fn watch(member: &mut Member) -> Option<Kept> {
    let mut table = read_table(member)?;
    let mut slots = table.own.open_slots.clone();
    if slots.is_empty() {
        return None;
    }
    let (moves_before, end) = (count_moves(member), Instant::now() + PROGRESS_TIMEOUT);
    while !slots.is_empty() && Instant::now() < end {
        thread::sleep(POLL_INTERVAL);
        table = read_table(member)?;
        slots.retain(|slot| table.own.open_slots.contains(slot));
    }
    Some(Kept {
        table,
        slots,
        has_moved_keys: count_moves(member) != moves_before,
    })
}

fn read_table(member: &mut Member) -> Option<NodeTable> {
    if !member.report.was_examined {
        return None;
    }
    let table = member.server.node_table();
    let table = table.inspect_err(|failure| member.report.skip("look for open slots", failure));
    table.ok()
}

/// Whether the replica also lists `slot` as migrating or importing. Returns `true` if the replica cannot be queried,
/// since that failure is reported separately.
fn knows_of(replica: &mut Member, slot: &OpenSlot) -> bool {
    read_table(replica).is_none_or(|table| table.own.open_slots.contains(slot))
}

/// Counts this node's successful `MIGRATE` and `RESTORE-ASKING` calls. The count rises while a reshard moves keys from
/// or to the node.
fn count_moves(member: &mut Member) -> Option<u64> {
    let info = Info(member.server.call(("INFO", "commandstats")).ok()?);
    let successes = |command| {
        let count = |name| {
            let mut parts = info.field(command).split(',');
            parts.find_map(|part| part.strip_prefix(name)?.parse::<u64>().ok())
        };
        Some(count("calls=")?.saturating_sub(count("failed_calls=")?))
    };
    let commands = ["cmdstat_migrate", "cmdstat_restore-asking"];
    Some(commands.into_iter().filter_map(successes).sum())
}
