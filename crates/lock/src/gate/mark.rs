//! What a primary tells its replicas in the name of their connections to it. That needs no key, and causes no error on a
//! replica that lacks the module.

use crate::failover::SafetyRule;
use crate::time::{Now, UnixMillis};
use std::fmt;

const PAUSED: &str = "redis-lock-quiet-until-";
const LEASE: &str = "redis-lock-lease-";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mark {
    #[default]
    Nothing,
    /// The primary may itself lack locks until then.
    Paused(UnixMillis),
    /// The shard uses leases of this many milliseconds, which a successor's pause must cover.
    Lease(u64),
}

impl Mark {
    pub fn parse(name: &[u8]) -> Self {
        let name = str::from_utf8(name).unwrap_or_default();
        let paused = || {
            Some(Self::Paused(UnixMillis(
                name.strip_prefix(PAUSED)?.parse().ok()?,
            )))
        };
        let lease = || Some(Self::Lease(name.strip_prefix(LEASE)?.parse().ok()?));
        paused().or_else(lease).unwrap_or_default()
    }

    /// Whether replicas that have the mark `sent` must get this one. The end of a pause is computed from two clocks,
    /// and so wavers.
    pub fn replaces(self, sent: Self) -> bool {
        match (self, sent) {
            (Self::Paused(new), Self::Paused(old)) => new.0.abs_diff(old.0) > 500,
            _ => self != sent,
        }
    }

    /// Whether a replica knows every lock, after a primary with this mark has handed over to it without losing a write.
    pub fn vouches_for_successor(self, now: Now) -> bool {
        !matches!(self, Self::Paused(until) if until >= now.wall.as_millis())
            || !SafetyRule::PausedHandover.is_enforced()
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => Ok(()),
            Self::Paused(until) => write!(formatter, "{PAUSED}{}", until.0),
            Self::Lease(ms) => write!(formatter, "{LEASE}{ms}"),
        }
    }
}
