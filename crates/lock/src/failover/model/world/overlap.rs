//! The overlap of two primaries, a limit that `docs/reference/guarantees.md` lists.
//!
//! A primary goes on counting a replica that has left without disconnecting. Until it notices, that replica can give
//! another primary the majority to renew a lease, and neither primary learns of the other.
//!
//! No assumption here excuses a primary that has stalled, and has not heard from its replicas since, nor a busy
//! primary that counts replicas for more than a turn beyond `LAG`.

use super::{CRON, LAG, World};

/// For how long a primary may count a replica after the last acknowledgement that the replica really sent. A delayed
/// acknowledgement can end a doubt for 2 seconds, and then counts for `LAG`.
const OVERLAP: u64 = LAG + 2_000;

impl World {
    /// Whether another primary has renewed the lease during an overlap with primary `at` that still lasts.
    ///
    /// Assumption: the lease does not end on `at` during that overlap, and no replica returns from another primary
    /// then. Once `at` has noticed its loss, the lease must be safe again.
    pub(super) fn has_missed_a_renewal(&self, at: usize) -> bool {
        self.last_renewal.is_some_and(|renewal| {
            renewal.primary != self.servers[at].data.position().id
                && self.depends_on_departed_replicas(at, renewal.time)
        })
    }

    /// Whether primary `at` accepts renewals beside another primary, only because it counts replicas that have left.
    ///
    /// Assumption: no client renews on `at` then. Its replicas may have returned to the other primary before that
    /// primary noticed their absence.
    pub(super) fn is_outdated_beside_another_primary(&self, at: usize) -> bool {
        self.depends_on_departed_replicas(at, self.time)
            && (0..self.layout.servers).any(|other| other != at && self.renews(other))
    }

    /// Whether the quiet time of primary `at` runs on, although its replicas have gone back to another primary.
    ///
    /// Assumption: no replica returns to `at` before it has noticed the loss. A replica that moves back and forth
    /// unnoticed prolongs the overlap beyond what the quiet time allows for.
    pub(super) fn is_counting_down_beside_another_primary(&self, at: usize) -> bool {
        self.is_quiet(at) && self.is_outdated_beside_another_primary(at)
    }

    /// Whether primary `at` would lack its majority without the replicas that had left it by the time `left_by`.
    fn depends_on_departed_replicas(&self, at: usize, left_by: u64) -> bool {
        let primary = &self.servers[at];
        let has_departed = |index: usize| {
            let (replica, heard_at) = (&self.servers[index], primary.heard_at[index]);
            !(replica.follows == Some(at) && replica.is_connected)
                && heard_at <= left_by
                && self.time <= heard_at + OVERLAP
        };
        let is_counted = |index: usize| primary.acks[index].is_some_and(|ack| self.is_good(ack));
        let others = (0..self.layout.servers).filter(|at| is_counted(*at) && !has_departed(*at));
        let acks = primary.acks.iter().flatten();
        let good_at_last_turn = acks.filter(|ack| self.time - ack.time <= LAG + CRON);
        self.renews(at)
            && primary.heard_since_stall.is_none()
            && good_at_last_turn.count() >= self.layout.servers / 2
            && others.count() < self.layout.servers / 2
    }
}
