//! A primary's record of the replicas that will be held back after their restart.
//!
//! The stop hook of the last replica needs it. If that replica were held back while an absent one has merely crashed,
//! Sentinel would promote the staler of the two.

use super::STOP_WITHIN_MS;
use lock::time::MonotonicMillis;
use std::collections::VecDeque;

/// The `run_id` of a server process, from its `INFO`.
type RunId = [u8; 40];

/// Far more than the replicas that a shard can miss at once. A restarted replica has a new id, so old entries match
/// nothing, and need no other clean-up.
const MAX_ENTRIES: usize = 64;

#[derive(Default)]
pub(crate) struct ReplicasToHoldBack(VecDeque<ReplicaToHoldBack>);

struct ReplicaToHoldBack {
    run_id: RunId,
    /// When the replica drops its note unless it has stopped. `None` once a replica has disconnected in time.
    must_stop_before: Option<MonotonicMillis>,
}

impl ReplicaToHoldBack {
    fn is_valid(&self, now: MonotonicMillis) -> bool {
        self.must_stop_before.is_none_or(|end| now < end)
    }
}

impl ReplicasToHoldBack {
    pub(crate) fn set_stop_announced(
        &mut self,
        run_id: RunId,
        is_announced: bool,
        now: MonotonicMillis,
    ) {
        self.0.retain(|other| other.run_id != run_id);
        if is_announced {
            let expires = Some(MonotonicMillis(now.0.saturating_add(STOP_WITHIN_MS)));
            self.0.push_front(ReplicaToHoldBack {
                run_id,
                must_stop_before: expires,
            });
            self.0.truncate(MAX_ENTRIES);
        }
    }

    /// Takes a change of the connected replicas as the stop of those that have just announced one. The event does not
    /// name the replica.
    pub(crate) fn on_replicas_changed(&mut self, now: MonotonicMillis) {
        self.0.retain(|one| one.is_valid(now));
        self.0
            .iter_mut()
            .for_each(|one| one.must_stop_before = None);
    }

    pub(crate) fn run_ids(&self, now: MonotonicMillis) -> impl Iterator<Item = &RunId> {
        let valid = self.0.iter().filter(move |one| one.is_valid(now));
        valid.map(|one| &one.run_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_replica_stop_expires_unless_a_replica_disconnects_in_time() {
        for (left_at, expected) in [(STOP_WITHIN_MS - 1, 1), (STOP_WITHIN_MS, 0)] {
            let mut departures = ReplicasToHoldBack::default();
            departures.set_stop_announced([b'a'; 40], true, MonotonicMillis(0));
            departures.on_replicas_changed(MonotonicMillis(left_at));
            let later = MonotonicMillis(10 * STOP_WITHIN_MS);
            assert_eq!(departures.run_ids(later).count(), expected);
            departures.set_stop_announced([b'a'; 40], false, later);
            assert_eq!(departures.run_ids(later).count(), 0);
        }
    }
}
