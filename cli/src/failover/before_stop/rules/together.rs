//! The rules for a shard whose servers all stop at once.
//!
//! Sentinel promotes whichever replica is back first. So a stopping shard must accept no write that a server which has
//! already left lacks, unless a server that stays has it.

use super::{Progress, Replica, Report, Role};
use std::time::Duration;

/// How long a replica waits, after the latest hook of the shard has begun, before it leaves. Hosts that are told to
/// reboot together do not begin at the same instant, and a hook needs up to two seconds to find the Sentinels.
pub(super) const GATHERING: Duration = Duration::from_secs(3);

/// Whether a server is stopping, as far as the other servers' hooks can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Mark {
    Staying,
    Stopping,
    /// Stopping, with the hook of release 0.1.6. That hook pauses no writes before its server leaves.
    OldHook,
    /// The mark cannot be read, so the server may be stopping.
    Unknown,
}

impl Mark {
    pub(super) fn has_hook(self) -> bool {
        matches!(self, Self::Stopping | Self::OldHook)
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

    /// The number of servers that are known to be stopping.
    pub(in super::super) fn hooks(&self) -> usize {
        let replicas = self.all_replicas().map(|one| one.mark);
        let marks = replicas.chain(self.primary.as_ref().map(|one| one.mark));
        marks.filter(|mark| mark.has_hook()).count()
    }

    /// Whether the primary accepts writes that no staying server would preserve. A replica with priority 0 preserves
    /// nothing, since it copies whichever other replica is promoted.
    pub(in super::super) fn is_stopping_whole(&self) -> bool {
        let preserves = |one: &Replica| one.is_candidate && self.stays(one);
        self.primary.as_ref().is_some_and(|primary| {
            primary.mark != Mark::Staying
                && primary.connected >= self.needed
                && !self.replicas.iter().any(preserves)
        })
    }

    /// Whether writes have to be paused now: the whole shard is stopping, and a replica has left.
    pub(in super::super) fn must_pause(&self, progress: &Progress) -> bool {
        let is_present = |one: &&Replica| match one.mark {
            Mark::Stopping | Mark::Unknown => true,
            Mark::Staying => self.stays(one),
            // Count this replica as gone already, since it leaves without pausing writes.
            Mark::OldHook => false,
        };
        let present = self.all_replicas().filter(is_present).count();
        // Sentinel and the cluster go on listing replicas that are gone for good. So ignore a replica that this hook
        // has never seen, if the shard has a spare one without it.
        let expected = progress.most_replicas.max(self.known.min(self.needed + 1));
        self.is_stopping_whole() && present < expected
    }

    /// Whether `replica` is not stopping, and is connected to the primary. A replica that awaits its resync counts,
    /// because the hooks wait for that. It does not report a link yet, but is in the primary's count.
    fn stays(&self, replica: &Replica) -> bool {
        let connected = self.primary.as_ref().map_or(0, |one| one.connected);
        replica.mark == Mark::Staying
            && (replica.is_linked || connected >= self.all_replicas().count())
    }
}
