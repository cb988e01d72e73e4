//! Refuses a failover to a replica that does not know of a running slot migration.
//!
//! Once promoted, that replica would treat each migrated lock as free, and grant it again.

use super::checks::Checks;
use super::shard::Shard;
use crate::connect::Address;
use crate::connect::node_table::{NodeTable, OpenSlot};
use crate::deployment::Server;
use crate::failure::{Failure, Result};
use std::thread;
use std::time::Duration;

/// The maximum number of times to poll for migrating slots. A reshard migrates one slot after another, so a single poll
/// can fall between two migrations.
const MAX_POLLS: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn check(shard: &mut Shard, successor: &Address, checks: &mut Checks) {
    let mut new = shard.server_at(successor);
    match unknown_to(&mut new, &mut shard.old) {
        Ok(slots) => {
            for (number, remedy) in slots {
                checks.refuse(Failure::failed(format!(
                    "{} has slot {number} open, and {successor} does not know of that move, so a lock could get two \
                     holders. If a reshard is running, let it end. If not: {remedy}",
                    shard.old.node
                )));
            }
        }
        Err(failure) => checks.skip("for open slots", failure),
    }
}

/// Returns the slots that are migrating or importing on `primary` but not on `replica`, each with instructions for
/// finishing the migration.
fn unknown_to(replica: &mut Server, primary: &mut Server) -> Result<Vec<(u16, String)>> {
    // Since 8.0, Valkey replicates a slot's migration state, with a small delay. So on Valkey, report a slot only if
    // the replica lacks that state in every poll.
    let replicates_slot_state = !primary.info()?.field("valkey_version").is_empty();
    let (mut table, mut unknown) = poll(replica, primary)?;
    for _ in 1..MAX_POLLS {
        let is_decided = if replicates_slot_state {
            unknown.is_empty()
        } else {
            !unknown.is_empty()
        };
        if is_decided {
            break;
        }
        thread::sleep(POLL_INTERVAL);
        let before = unknown;
        (table, unknown) = poll(replica, primary)?;
        unknown.retain(|slot| !replicates_slot_state || before.contains(slot));
    }
    let with_remedy = |slot: &OpenSlot| (slot.number, table.remedy(slot));
    Ok(unknown.iter().map(with_remedy).collect())
}

fn poll(replica: &mut Server, primary: &mut Server) -> Result<(NodeTable, Vec<OpenSlot>)> {
    let table = primary.node_table()?;
    let mut unknown = table.own.open_slots.clone();
    if !unknown.is_empty()
        && let Ok(known) = replica.node_table()
    {
        unknown.retain(|slot| !known.own.open_slots.contains(slot));
    }
    Ok((table, unknown))
}
