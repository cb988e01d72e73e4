//! Whether a cluster's other primaries confirm that this server is still one. Those that know of a successor follow
//! their answer to a ping with an update, which demotes this server.

use crate::time::UnixMillis;

/// Times are on the wall clock, as in `CLUSTER NODES`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Primaries {
    pub(super) node_timeout_ms: u64,
    /// When most primaries had last answered, as of the last reading.
    heard_at: UnixMillis,
    /// Set until most primaries have answered since then.
    asked_at: Option<UnixMillis>,
}

impl Primaries {
    pub(super) fn new(node_timeout_ms: u64) -> Self {
        Self {
            node_timeout_ms,
            heard_at: UnixMillis(0),
            asked_at: None,
        }
    }

    pub(super) fn ask(&mut self, at: UnixMillis) {
        self.asked_at = Some(at);
    }

    pub(super) fn have_answered(self) -> bool {
        self.asked_at.is_none()
    }

    /// Reading the answers is costly in a large cluster, so it is done only when it could change a verdict.
    pub(super) fn update(&mut self, read: impl FnOnce() -> UnixMillis, now: UnixMillis) {
        if self.asked_at.is_some() || self.are_silent(0, now) {
            self.heard_at = read();
        }
        // The clock may have been set back.
        let asked_at = self.asked_at.map(|at| at.min(UnixMillis(now.0 + 1)));
        self.asked_at = asked_at.filter(|at| self.heard_at < *at);
    }

    /// Whether they have not answered for as long as they need to begin a failover. The server itself counts only from
    /// its next ping, which is up to half of that time later.
    pub(super) fn are_silent(self, slack_ms: u64, now: UnixMillis) -> bool {
        let limit_ms = self.node_timeout_ms.saturating_add(slack_ms);
        now.0 >= self.heard_at.0.saturating_add_unsigned(limit_ms)
    }
}
