//! Detects a stall: a time in which the server did not run, and so could be replaced without noticing. Causes include a
//! paused process, a live migration and a slow command.

use crate::time::{MonotonicMillis, Now};

/// The longest gap that is no stall at the strict level, on the assumption that a failover takes longer.
pub(crate) const STRICT_STALL_MS: u64 = 2_000;
/// The same behind the fence. A successor's margin covers shorter gaps.
pub(super) const FENCED_STALL_MS: u64 = 5_000;
/// For how long after a stall the server's view of its replicas may be stale. It normally checks them once a second, but
/// can be slow just after a live migration of its virtual machine.
pub(super) const RECOVERY_MS: u64 = 5_000;

/// The time since the previous beat.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) ms: u64,
    pub(crate) is_stall: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Heartbeat {
    last: Option<Now>,
    /// The longest gap that is no stall, or `None` if nothing could replace this server.
    pub(super) limit_ms: Option<u64>,
    woke_at: Option<MonotonicMillis>,
}

impl Heartbeat {
    pub(super) fn beat(&mut self, now: Now) -> Turn {
        let (is_stall, monotonic) = (self.has_stalled(now), now.monotonic.as_millis());
        if is_stall {
            self.woke_at = Some(monotonic);
        }
        let last = self.last.replace(now).unwrap_or(now);
        Turn {
            ms: monotonic.0.saturating_sub(last.monotonic.as_millis().0),
            is_stall,
        }
    }

    /// Whether the server has stalled since the last beat. Clients can come before the beat that notices it.
    pub(super) fn has_stalled(&self, now: Now) -> bool {
        (self.limit_ms.zip(self.last)).is_some_and(|(limit, last)| now.ms_since(last) > limit)
    }

    pub(super) fn ms_since_stall(&self, now: Now) -> Option<u64> {
        if self.has_stalled(now) {
            return Some(0);
        }
        Some(now.monotonic.as_millis().0.saturating_sub(self.woke_at?.0))
    }
}
