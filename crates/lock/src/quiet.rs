//! The quiet time: a server that may not know all locks grants none until those have expired.
//!
//! A primary that stood still may have been replaced, and finds out when it looks at its replicas.
//! It grants nothing until then.
//!
//! The quiet time is measured by the monotonic clock of this server, and the leases by other
//! clocks. So it is longer by 1 %, because clocks run at different speeds, and by 2 ms, the
//! precision of leases.

use super::lease::Ttl;
use super::time::{Now, SteadyMillis, UnixMicros};
use std::mem;

/// A server that did nothing for more than this, in microseconds, was paused, moved to another
/// machine, or out of memory. Sentinels take longer to replace one.
pub(crate) const STOOD_STILL_US: u64 = 2_000_000;

/// For how many milliseconds it then grants nothing. Servers look at their replicas once a second,
/// but one that has just been moved can be slow.
const LOOK_AROUND_MS: u64 = 5_000;

/// Why a primary that was without its replicas grants nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// It does not know that its replicas follow it now. It renews nothing either, since another primary may be waiting
    /// for the leases to end.
    Unconfirmed,
    /// They follow it, but may have followed another primary, whose leases last until then.
    Replaced { until: SteadyMillis },
}

/// Whether and until when a server grants nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quiet {
    until: Option<SteadyMillis>,
    /// The length in milliseconds of a quiet time that does not count down yet, or 0.
    suspended_ms: u64,
    /// When the server last said that it works, on the clock that ends leases.
    worked_at: Option<UnixMicros>,
    /// The end of the part that is due to standing still.
    looks_around_until: Option<SteadyMillis>,
    /// It lasts until it is set to `None`, whatever else ends.
    pub doubt: Option<Doubt>,
}

impl Quiet {
    /// The server works. Call this several times a second. A server that nobody can replace may
    /// stand still.
    pub fn heartbeat(&mut self, is_replaceable: bool, now: Now) {
        if self.stood_still(now) {
            let end = now.steady.as_millis().0.saturating_add(LOOK_AROUND_MS);
            self.looks_around_until = Some(SteadyMillis(end));
            self.until = self.until.max(self.looks_around_until);
        }
        self.worked_at = is_replaceable.then_some(now.wall);
    }

    /// Whether the server stood still a moment ago, so that what it knows of its replicas may be stale.
    pub fn is_looking_around(self, now: Now) -> bool {
        self.stood_still(now) || Some(now.steady.as_millis()) < self.looks_around_until
    }

    /// Whether the server's count of its replicas cannot be trusted, so that no lease may become longer.
    pub fn is_unconfirmed(self, now: Now) -> bool {
        self.doubt == Some(Doubt::Unconfirmed) || self.stood_still(now)
    }

    /// How many milliseconds ago the server last woke up from standing still.
    pub fn awake_for(self, now: Now) -> Option<u64> {
        if self.stood_still(now) {
            return Some(0);
        }
        let woke_at = self.looks_around_until?.0.saturating_sub(LOOK_AROUND_MS);
        Some(now.steady.as_millis().0.saturating_sub(woke_at))
    }

    fn stood_still(self, now: Now) -> bool {
        self.worked_at
            .is_some_and(|worked_at| now.wall.0.saturating_sub(worked_at.0) > STOOD_STILL_US)
    }

    /// Starts a quiet time for leases of up to `ms` milliseconds, of which `passed_ms` have already
    /// passed.
    pub fn begin(&mut self, ms: u64, passed_ms: u64, now: SteadyMillis) {
        let left = with_drift(ms).saturating_sub(passed_ms);
        self.until = Some(SteadyMillis(now.0.saturating_add(left)));
        self.suspended_ms = 0;
    }

    /// Starts a quiet time that counts down only from [`resume`](Self::resume). Until this server has the replicas
    /// that it needs to write, the former primary may have them and go on granting.
    pub fn begin_suspended(&mut self, ms: u64) {
        self.until = None;
        self.suspended_ms = with_drift(ms);
    }

    /// Whether the countdown has yet to start.
    pub fn is_suspended(self) -> bool {
        self.suspended_ms > 0
    }

    /// Starts the countdown of a suspended quiet time.
    pub fn resume(&mut self, now: SteadyMillis) {
        let end = now.0.saturating_add(mem::take(&mut self.suspended_ms));
        self.until = self.until.max(Some(SteadyMillis(end)));
    }

    /// How many milliseconds are left. 0: it is over.
    pub fn left(self, now: Now) -> u64 {
        let of_doubt = match self.doubt {
            None => 0,
            Some(Doubt::Unconfirmed) => 1,
            Some(Doubt::Replaced { until }) => {
                until.0.saturating_sub(now.steady.as_millis().0).max(1)
            }
        };
        self.left_without_doubt(now).max(of_doubt)
    }

    /// The same, if there were no [`Doubt`].
    pub fn left_without_doubt(self, now: Now) -> u64 {
        let steady = now.steady.as_millis().0;
        let left = self.until.map_or(0, |until| until.0.saturating_sub(steady));
        let left = left.max(self.suspended_ms);
        if self.stood_still(now) {
            left.max(LOOK_AROUND_MS)
        } else {
            left
        }
    }

    /// When to [end](Self::end) it.
    pub fn until(self) -> Option<SteadyMillis> {
        self.until.filter(|_| !self.is_open_ended())
    }

    /// Whether something else than time has to end it.
    pub fn is_open_ended(self) -> bool {
        self.is_suspended() || self.doubt.is_some()
    }

    /// Ends it. Returns whether there was one to end.
    pub fn end(&mut self) -> bool {
        let was_suspended = mem::take(&mut self.suspended_ms) > 0;
        self.until.take().is_some() || was_suspended
    }
}

/// Adds the margin for clock drift and for the precision of leases.
pub(crate) fn with_drift(ms: u64) -> u64 {
    ms.saturating_add(ms / 100 + 2)
}

/// The longest ttl that is granted, a setting that can change.
///
/// Locks granted before it was lowered may last as long as the old value allowed, and a server that
/// takes over must wait for them.
#[derive(Clone, Copy, Debug, Default)]
pub struct MaxTtl {
    /// In milliseconds; 0 for any ttl.
    ms: u64,
    /// The old value after it was lowered, and when the last lock with such a ttl has expired.
    former: Option<(u64, SteadyMillis)>,
}

impl MaxTtl {
    /// The setting: milliseconds, or 0 for any ttl.
    pub fn millis(self) -> u64 {
        self.ms
    }

    /// Changes the setting.
    pub fn set(&mut self, ms: u64, now: SteadyMillis) {
        if ms < self.ms {
            let end = SteadyMillis(now.0.saturating_add(self.ms));
            let (longest, last) = self.former(now).unwrap_or((0, end));
            self.former = Some((longest.max(self.ms), last.max(end)));
        }
        self.ms = ms;
    }

    /// Whether a lock may be granted for so long.
    pub fn allows(self, ttl: Ttl) -> bool {
        self.ms == 0 || ttl.millis() <= self.ms
    }

    /// The ttl, or the longest that is allowed.
    pub fn clamp(self, ttl: Ttl) -> Ttl {
        if self.allows(ttl) {
            ttl
        } else {
            Ttl::clamped(self.ms)
        }
    }

    /// The longest lease that a lock held now can have, in milliseconds. 0: unknown.
    pub fn longest(self, now: SteadyMillis) -> u64 {
        match self.former(now) {
            Some((ms, _)) if self.ms > 0 => ms.max(self.ms),
            _ => self.ms,
        }
    }

    /// The old value, if a lock from that time can still be held.
    fn former(self, now: SteadyMillis) -> Option<(u64, SteadyMillis)> {
        self.former.filter(|(_, end)| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now(wall_ms: u64, steady_ms: u64) -> Now {
        Now {
            wall: UnixMicros(wall_ms * 1_000),
            steady: SteadyMillis(steady_ms).as_micros(),
        }
    }

    /// By the wall clock: the monotonic one can stand still together with a virtual machine.
    #[test]
    fn a_server_that_stood_still_grants_nothing_until_it_has_looked_around() {
        let mut quiet = Quiet::default();
        assert_eq!(quiet.left(now(9_000, 0)), 0);
        quiet.heartbeat(true, now(10_000, 0));
        assert_eq!(quiet.left(now(12_000, 2_000)), 0);
        assert_eq!(quiet.left(now(12_001, 0)), LOOK_AROUND_MS);
        quiet.heartbeat(true, now(12_001, 0));
        assert_eq!(quiet.left(now(12_001, 100)), LOOK_AROUND_MS - 100);
        let later = now(12_001 + LOOK_AROUND_MS, LOOK_AROUND_MS);
        for ms in (1_000..=LOOK_AROUND_MS).step_by(1_000) {
            quiet.heartbeat(true, now(12_001 + ms, ms));
        }
        assert_eq!(quiet.left(later), 0);
        // It makes no longer quiet time shorter.
        quiet.begin(100_000, 0, SteadyMillis(2_000));
        quiet.heartbeat(true, now(20_000, 2_000));
        assert_eq!(quiet.left(now(20_000, 2_000)), 101_002);
        quiet.end();
        quiet.heartbeat(false, now(20_000, 2_000));
        assert_eq!(quiet.left(now(30_000, 12_000)), 0);
    }

    #[test]
    fn a_quiet_time_outlasts_what_was_granted_before_it() {
        let mut quiet = Quiet::default();
        let at = |ms| now(0, ms);
        assert_eq!(quiet.left(at(0)), 0);
        quiet.begin(1_000, 0, SteadyMillis(500));
        assert_eq!(quiet.left(at(500)), 1_012);
        assert_eq!(quiet.left(at(1_511)), 1);
        assert_eq!(quiet.left(at(1_512)), 0);
        assert_eq!(quiet.until(), Some(SteadyMillis(1_512)));
        assert!(quiet.end());
        assert!(!quiet.end());
        quiet.begin(u64::MAX, 0, SteadyMillis(2_000));
        assert!(quiet.left(at(u64::MAX - 1)) > 0);
        for (passed_ms, left) in [(0, 1_012), (1_011, 1), (1_012, 0), (9_000, 0)] {
            quiet.begin(1_000, passed_ms, SteadyMillis(3_000));
            assert_eq!(quiet.left(at(3_000)), left);
        }
    }

    #[test]
    fn a_suspended_quiet_time_counts_from_when_it_is_resumed() {
        let mut quiet = Quiet::default();
        quiet.begin_suspended(1_000);
        assert_eq!((quiet.left(now(0, 90_000)), quiet.until()), (1_012, None));
        quiet.resume(SteadyMillis(90_000));
        assert_eq!(quiet.left(now(0, 91_011)), 1);
        assert_eq!(quiet.left(now(0, 91_012)), 0);
        quiet.begin_suspended(1_000);
        assert!(quiet.end());
        assert_eq!(quiet.left(now(0, 91_012)), 0);
    }

    #[test]
    fn a_lowered_limit_counts_when_the_locks_of_before_have_run_out() {
        let mut max = MaxTtl::default();
        let ttl = |ms| Ttl::from_millis(ms).expect("in range");
        assert!(max.allows(ttl(crate::lease::MAX_TTL_MS)));
        assert_eq!(max.longest(SteadyMillis(0)), 0);
        for (at, ms, longest) in [
            (0, 1_000, 1_000),
            (100, 5_000, 5_000),
            (200, 2_000, 5_000),
            (300, 1_000, 5_000),
            (5_199, 1_000, 5_000),
            (5_200, 1_000, 1_000),
            (5_400, 0, 0),
            (5_500, 500, 1_000),
            (6_400, 500, 500),
        ] {
            max.set(ms, SteadyMillis(at));
            assert_eq!(max.longest(SteadyMillis(at)), longest, "at {at}");
        }
        assert!(max.allows(ttl(500)) && !max.allows(ttl(501)));
        assert_eq!(
            (max.clamp(ttl(400)), max.clamp(ttl(501))),
            (ttl(400), ttl(500))
        );
    }
}
