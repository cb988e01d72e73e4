//! The rules for a shard whose servers all stop at once.
//!
//! Sentinel promotes whichever replica is back first. So a stopping shard must accept no write that a server which has
//! already left lacks, unless a server that stays has it.

use super::{Layout, Obstacle, Progress, Replica, Report, Role};
use std::time::Duration;

/// How long a replica waits, after the latest hook of the shard has begun, before it leaves. Hosts that are told to
/// reboot together do not begin at the same instant.
pub(super) const GATHERING: Duration = Duration::from_secs(3);

/// Whether a server is stopping, as far as the other servers' hooks can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Mark {
    Staying,
    /// Stopping, but its hook is still discovering the shard, and cannot pause writes yet.
    Starting,
    Stopping,
    /// Stopping, with the hook of release 0.1.6. That hook pauses no writes before its server leaves.
    OldHook,
    /// The mark cannot be read, so the server may be stopping.
    Unknown,
}

impl Mark {
    pub(super) fn has_hook(self) -> bool {
        matches!(self, Self::Starting | Self::Stopping | Self::OldHook)
    }
}

impl Report {
    /// The replicas that replied, including the server that is stopping.
    pub(in super::super) fn all_replicas(&self) -> impl Iterator<Item = &Replica> {
        let own = match &self.role {
            Role::Replica { state, .. } => Some(state),
            Role::Silent | Role::Primary | Role::Replaced => None,
        };
        self.replicas.iter().chain(own)
    }

    fn marks(&self) -> impl Iterator<Item = Mark> {
        let replicas = self.all_replicas().map(|one| one.mark);
        replicas.chain(self.primary.as_ref().map(|one| one.mark))
    }

    /// The number of servers that are known to be stopping.
    pub(in super::super) fn hooks(&self) -> usize {
        self.marks().filter(|mark| mark.has_hook()).count()
    }

    /// Whether a replica has to wait before it leaves, because other hooks may still begin, or are not ready to extend
    /// its pause of writes.
    pub(super) fn is_gathering(&self, progress: &Progress) -> bool {
        // A primary with the hook of release 0.1.6 does not wait, and would promote a stopping replica meanwhile.
        let has_old_hook = self.primary.as_ref().map(|one| one.mark) == Some(Mark::OldHook);
        let more_may_begin =
            progress.since_last_hook < GATHERING && self.marks().any(|mark| !mark.has_hook());
        let is_early = self.is_stopping_whole() && self.marks().any(|mark| mark == Mark::Starting);
        (more_may_begin || is_early) && !has_old_hook && !progress.time_to_begin.is_zero()
    }

    /// Whether the primary accepts writes that no staying server would preserve. A replica with priority 0 preserves
    /// nothing, since it copies whichever other replica is promoted.
    ///
    /// A shard with a server that has no persistence never counts as stopping, so its servers wait for each other and
    /// take turns. If they all stopped, that server could return first, and the others would copy its empty dataset.
    /// The servers of a cluster take turns too, if it promotes no stale replica.
    pub(in super::super) fn is_stopping_whole(&self) -> bool {
        let preserves = |one: &Replica| one.is_candidate && self.stays(*one);
        let would_preserve = |one: &Replica| one.is_candidate && one.mark == Mark::Staying;
        self.primary.as_ref().is_some_and(|primary| {
            primary.mark != Mark::Staying
                && self.promotes_stale_replicas
                && !self.has_volatile_server
                && primary.connected >= self.needed
                && !self.replicas.iter().any(preserves)
                && self.count_silent(would_preserve) == 0
        })
    }

    /// Whether writes have to be paused now: the whole shard is stopping, and a replica has left.
    pub(in super::super) fn must_pause(&self, progress: &Progress) -> bool {
        let is_present = |one: &&Replica| match one.mark {
            Mark::Starting | Mark::Stopping | Mark::Unknown => true,
            Mark::Staying => self.stays(**one),
            // Count this replica as gone already, since it leaves without pausing writes.
            Mark::OldHook => false,
        };
        let present = self.all_replicas().filter(is_present).count()
            + self.count_silent(|one| one.mark == Mark::Staying);
        // Sentinel and the cluster go on listing replicas that are gone for good. So ignore a replica that this hook
        // has never seen, if the shard has a spare one without it.
        let expected = progress.most_replicas.max(self.known.min(self.needed + 1));
        self.is_stopping_whole() && present < expected
    }

    /// Whether this server, if it stopped now, must not be promoted after its restart until it has synced.
    /// `is_pausing` says whether this hook keeps writes paused.
    pub(in super::super) fn must_hold_back(&self, is_pausing: bool) -> bool {
        let Role::Replica { state, .. } = self.role else {
            return false;
        };
        // Writes stop when the last replica leaves, but resume if another one returns first. Hold the last one back only
        // if all others are: one that has crashed is staler, and Sentinel would promote it instead.
        let linked = self.linked_replicas();
        let are_others_safe = self.known > self.needed && linked + self.held_back + 1 >= self.known;
        let writes_go_on = self.primary.is_some()
            && (linked >= self.needed || are_others_safe)
            && !(is_pausing && state.is_linked);
        // Stale data is better than the empty dataset of a restarted server without persistence.
        let may_have_only_copy = self.has_volatile_server && !self.is_volatile;
        matches!(self.layout, Layout::Sentinels(_)) && writes_go_on && !may_have_only_copy
    }

    /// How long this server may keep writes paused, whatever it waits for. It then leaves, since resuming writes could
    /// lose them.
    pub(in super::super) fn max_pause(&self) -> Duration {
        match self.role {
            Role::Replica { .. } => Obstacle::WholeShardPrimary.max_wait(),
            Role::Silent | Role::Primary | Role::Replaced => Obstacle::WholeShard.max_wait(),
        }
    }

    /// Counts the replicas that are connected but do not reply, except those that were seen to fail `test`. A stalled
    /// replica differs from one that saves as it stops only by the mark that the latter showed.
    fn count_silent(&self, test: impl Fn(&Replica) -> bool) -> usize {
        let connected = self.primary.as_ref().map_or(0, |one| one.connected);
        let failed = self.silent.iter().filter(|one| !test(one)).count();
        connected.saturating_sub(self.all_replicas().count() + failed)
    }

    /// Whether `replica` is not stopping, and is connected to the primary. A replica that awaits its resync counts,
    /// because the hooks wait for that. It does not report a link yet, but is in the primary's count.
    fn stays(&self, replica: Replica) -> bool {
        let connected = self.primary.as_ref().map_or(0, |one| one.connected);
        // The count does not say which of several such replicas is connected, but one of them is enough.
        let differs = |one: &&Replica| {
            one.is_linked || one.mark != Mark::Staying || one.is_candidate != replica.is_candidate
        };
        replica.mark == Mark::Staying
            && (replica.is_linked || connected > self.all_replicas().filter(differs).count())
    }
}
