//! Calculates when a lease ends, when it is renewed, and what length a renewal asks for. This
//! module does no I/O and reads no clock.

use std::time::Duration;

use tokio::time::Instant;

use crate::protocol::{CLAIM_DELAY, Notice, Settings, round_up};

#[derive(Clone, Copy)]
pub(crate) struct Term {
    pub(crate) ttl: Duration,
    /// Whether `ttl` may be lowered to the server's limit. An extension sets the `ttl` explicitly,
    /// and turns this off.
    pub(crate) follows_limit: bool,
    /// When the lease ends by this process's clock. The lease on the server ends no sooner.
    pub(crate) end: Instant,
    /// When the next renewal is due. `None` if the lease already reaches its `target` or is the
    /// last lease of a maximum hold.
    pub(crate) due: Option<Instant>,
    /// When a fixed lease is meant to end. `None` for a lease that is renewed indefinitely.
    pub(crate) target: Option<Instant>,
    /// The end of the maximum hold. It never moves.
    pub(crate) max_hold_deadline: Option<Instant>,
    /// The shortest lease that an unanswered renewal has asked for. That request may still reach
    /// the server and replace a longer lease, so no later renewal is trusted for longer than this.
    pub(crate) cap: Option<Duration>,
    /// Whether the server has confirmed this lease. A grant that came in a notification is
    /// unconfirmed until its first renewal.
    pub(crate) is_claimed: bool,
}

impl Term {
    /// Returns the term of a lease that the server confirmed for `validity`, counted from `sent`.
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

    /// Returns the term of a grant that came in a notification, or `None` if less than two thirds
    /// of the `ttl` are left. The notice's span counts from when the request joined the queue. That
    /// cannot have been before `first`, when the request was first sent.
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

    /// Applies the maximum hold, if there is one. It counts from when the grant `arrived`.
    pub(crate) fn limited(mut self, settings: Settings, arrived: Instant) -> Self {
        self.max_hold_deadline = settings.max_hold.map(|hold| arrived + hold);
        self.stop_at_limit();
        self
    }

    /// The time left of the maximum hold, which no renewal may exceed. `Duration::MAX` if there is
    /// no maximum hold.
    pub(crate) fn rest(&self, now: Instant) -> Duration {
        self.max_hold_deadline.map_or(Duration::MAX, |limit| {
            round_up(limit.saturating_duration_since(now))
        })
    }

    /// Whether this is the final lease of a maximum hold, which is not renewed. An extension to an
    /// earlier end makes the renewals resume.
    fn is_last(&self) -> bool {
        self.max_hold_deadline.is_some() && self.due.is_none()
    }

    /// Whether an expiry that is noticed at `now` should be attributed to the maximum hold.
    pub(crate) fn ends_at_limit(&self, now: Instant) -> bool {
        self.is_last() || self.rest(now).is_zero()
    }

    /// Stops the renewals after a quorum was asked for all that is left of the maximum hold. A
    /// quorum always confirms slightly less than it is asked for, so renewals would otherwise never
    /// reach the end.
    pub(crate) fn make_last(&mut self) {
        self.due = None;
    }

    fn stop_at_limit(&mut self) {
        if let Some(limit) = self.max_hold_deadline.filter(|limit| *limit <= self.end) {
            (self.end, self.due) = (limit, None);
        }
    }

    /// The length of lease that a renewal should ask for, before the maximum hold is applied.
    pub(crate) fn renewal(&self, now: Instant) -> Duration {
        self.target.map_or(self.ttl, |target| {
            round_up(target.saturating_duration_since(now))
        })
    }

    /// Prepares for a `LOCK.RENEW` that is about to be sent. It assumes the worst case: the request
    /// shortens the lease to `length`, and its reply never arrives.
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
