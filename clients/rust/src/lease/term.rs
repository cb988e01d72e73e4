//! When a lease ends, and when and for how long it is renewed. No I/O and no clock.

use std::time::Duration;

use tokio::time::Instant;

use crate::protocol::{CLAIM_DELAY, Notice, Settings, round_up};

#[derive(Clone, Copy)]
pub(crate) struct Term {
    pub(crate) ttl: Duration,
    /// Until an extension, which sets the `ttl`.
    pub(crate) follows_limit: bool,
    /// By this process's clock, and no later than on the server.
    pub(crate) end: Instant,
    /// The next renewal. None for a fixed lease that has reached its target, and the last lease.
    pub(crate) due: Option<Instant>,
    /// When a fixed lease is meant to end.
    pub(crate) target: Option<Instant>,
    /// The end of the maximum hold. It never moves.
    pub(crate) max_hold_deadline: Option<Instant>,
    /// The shortest renewal without a reply. It may still arrive, and replace a longer lease.
    pub(crate) cap: Option<Duration>,
    /// False from a grant by message to the first renewal.
    pub(crate) is_claimed: bool,
}

impl Term {
    /// The term after a reply that promised `validity`.
    pub(crate) fn confirmed(
        settings: Settings,
        sent: Instant,
        validity: Duration,
        cap: Option<Duration>,
    ) -> Self {
        let mut term = Self {
            ttl: settings.ttl,
            follows_limit: settings.follows_limit,
            end: sent,
            due: None,
            target: settings.is_fixed.then(|| sent + validity),
            max_hold_deadline: None,
            cap,
            is_claimed: true,
        };
        term.confirm(sent, validity);
        term
    }

    /// The term of a grant by message, if enough of it is left. `first` is when the request was
    /// first sent: no place on any server is older, and the span counts from the place.
    pub(crate) fn announced(
        settings: Settings,
        first: Instant,
        notice: Notice,
        now: Instant,
    ) -> Option<Self> {
        let span = (notice.span / 100 * 99).checked_sub(Duration::from_millis(3))?;
        let target = notice.arrived + settings.ttl;
        let end = first.checked_add(span)?.min(target);
        let left = end.saturating_duration_since(now);
        (left >= settings.ttl / 3 * 2).then(|| Self {
            ttl: settings.ttl,
            follows_limit: settings.follows_limit,
            end,
            due: Some(now + CLAIM_DELAY.min(left / 3)),
            target: settings.is_fixed.then_some(target),
            max_hold_deadline: settings.max_hold.map(|hold| notice.arrived + hold),
            cap: None,
            is_claimed: false,
        })
    }

    /// Starts the maximum hold, if there is one, at the arrival of a reply.
    pub(crate) fn limited(mut self, settings: Settings, arrived: Instant) -> Self {
        self.max_hold_deadline = settings.max_hold.map(|hold| arrived + hold);
        self.stop_at_limit();
        self
    }

    /// The longest lease that may be asked for.
    pub(crate) fn rest(&self, now: Instant) -> Duration {
        self.max_hold_deadline.map_or(Duration::MAX, |limit| {
            round_up(limit.saturating_duration_since(now))
        })
    }

    /// Whether this is the last lease of a maximum hold. A shorter extension ends that.
    fn is_last(&self) -> bool {
        self.max_hold_deadline.is_some() && self.due.is_none()
    }

    /// Whether the maximum hold is to blame if the lease is found to be over now.
    pub(crate) fn ends_at_limit(&self, now: Instant) -> bool {
        self.is_last() || self.rest(now).is_zero()
    }

    /// For a quorum that was asked for the whole rest. It confirms less, so its leases would
    /// approach the deadline for ever.
    pub(crate) fn make_last(&mut self) {
        self.due = None;
    }

    fn stop_at_limit(&mut self) {
        if let Some(limit) = self.max_hold_deadline.filter(|limit| *limit <= self.end) {
            (self.end, self.due) = (limit, None);
        }
    }

    /// The lease that a renewal asks for, apart from the limit.
    pub(crate) fn renewal(&self, now: Instant) -> Duration {
        self.target.map_or(self.ttl, |target| {
            round_up(target.saturating_duration_since(now))
        })
    }

    /// Assumes the worst of a `LOCK.RENEW` about to be sent: that it takes effect without a reply.
    pub(crate) fn expect(&mut self, now: Instant, length: Duration) {
        self.cap = Some(self.capped(length));
        if now + length < self.end {
            self.end = now + length;
            let due = now + length / 3;
            self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        }
    }

    pub(crate) fn confirm(&mut self, sent: Instant, validity: Duration) {
        let validity = self.capped(validity);
        self.is_claimed = true;
        (self.end, self.due) = match self.target {
            Some(target) if target <= sent + validity => (target, None),
            _ => (sent + validity, Some(sent + validity / 3)),
        };
        self.stop_at_limit();
    }

    pub(crate) fn extend(&mut self, ttl: Duration, sent: Instant, validity: Duration) {
        (self.ttl, self.follows_limit) = (ttl, false);
        self.target = self.target.map(|_| sent + validity);
        self.confirm(sent, validity);
    }

    fn capped(&self, length: Duration) -> Duration {
        self.cap.map_or(length, |cap| cap.min(length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    const FIXED: Settings = Settings {
        ttl: ms(30_000),
        is_fixed: true,
        follows_limit: false,
        min_hold: ms(0),
        max_hold: None,
    };

    #[test]
    fn a_grant_by_message_counts_from_the_first_request() {
        let first = Instant::now();
        let after = |wait| {
            let arrived = first + ms(wait);
            let notice = Notice {
                token: 7,
                span: ms(30_000),
                arrived,
            };
            Term::announced(FIXED, first, notice, arrived)
        };
        assert!(after(9_698).is_none());
        let mut term = after(1_000).unwrap();
        let claim = first + ms(1_100);
        assert_eq!((term.end, term.due), (first + ms(29_697), Some(claim)));
        assert_eq!(term.renewal(claim), ms(29_900));
        term.confirm(claim, ms(29_900));
        assert_eq!((term.end, term.due), (first + ms(31_000), None));
    }

    #[test]
    fn a_renewal_without_a_reply_limits_later_ones() {
        let now = Instant::now();
        let mut term = Term::confirmed(FIXED, now, FIXED.ttl, None);
        let short = (now + ms(3_000), Some(now + ms(1_000)));
        term.expect(now, ms(3_000));
        assert_eq!((term.end, term.due), short);
        term.extend(ms(60_000), now, ms(60_000));
        assert_eq!((term.end, term.due), short);
        assert_eq!(term.target, Some(now + ms(60_000)));
    }
}
