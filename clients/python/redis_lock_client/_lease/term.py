"""The arithmetic of a lease: when it ends, and when and for how long to renew it.

docs/contributing/design/client-locks.md gives the reasons.
Instants are seconds on the monotonic clock.
"""

import math
from dataclasses import dataclass

from .._protocol.constants import CLAIM_DELAY, MIN_BACKOFF

# A tolerance, in seconds, that exceeds the rounding error of adding floats.
ROUNDING = 1e-6


@dataclass(slots=True)
class Term:
    ttl_ms: int
    is_fixed: bool
    hold_until: float
    # The ttl of the shortest renewal that got no reply. That request may still arrive and replace a
    # longer lease, so no longer lease is trusted.
    cap_ms: int | None = None
    # Whether the ttl may be lowered to the server's maximum.
    follows_limit: bool = False
    # The instant until which the server certainly keeps the lock.
    end: float = 0.0
    # When a fixed lease is meant to end.
    target: float = math.inf
    renew_at: float = 0.0
    is_claimed: bool = True
    # The end of the maximum hold, beyond which no lease is asked for.
    max_hold_deadline: float = math.inf
    # Whether this lease reaches the end of the maximum hold, and so is not renewed. On a quorum it
    # ends a little before that deadline.
    is_last: bool = False

    @property
    def needs_renewal(self) -> bool:
        return (self.end < self.target and not self.is_last) or not self.is_claimed

    def start_max_hold(self, now: float, most_ms: int | None) -> None:
        if most_ms:
            self.max_hold_deadline = now + most_ms / 1000

    def is_max_hold_over(self, now: float) -> bool:
        return now >= self.max_hold_deadline or (self.is_last and now >= self.end)

    def allowed_ms(self, now: float, ms: int) -> int:
        """Returns `ms`, cut to the time that is left of the maximum hold."""
        return max(math.ceil(min((self.max_hold_deadline - now) * 1000, ms)), 1)

    def note_reach(self, sent: float, asked_ms: int) -> None:
        """Marks the lease as the last one if the confirmed request covered the rest of the maximum
        hold.

        This goes by the time that was asked for, because a quorum grants a little less.
        """
        self.is_last = sent + self._capped(asked_ms) / 1000 + ROUNDING >= self.max_hold_deadline

    def start(self, sent: float, granted_ms: int) -> None:
        """Notes the reply to an acquisition or an extension."""
        if self.is_fixed:
            self.target = sent + granted_ms / 1000
        self.confirm(sent, granted_ms)

    def start_unclaimed(self, now: float, left: float) -> None:
        """Starts a provisional lease for a grant that came in a notification.

        An early renewal confirms it.
        """
        if self.is_fixed:
            self.target = now + self.ttl_ms / 1000
        self.end, self.is_claimed = now + left, False
        delay = min(CLAIM_DELAY, left / 3)
        self.renew_at = _round_down(now + delay, delay / 5)

    def confirm(self, sent: float, granted_ms: int) -> None:
        """Notes the reply to a renewal."""
        ttl_ms = self.ttl_ms
        if self.cap_ms:
            granted_ms, ttl_ms = self._capped(granted_ms), self._capped(ttl_ms)
        span = granted_ms / 1000
        self.end, self.is_claimed = min(sent + span, self.target, self.max_hold_deadline), True
        self.is_last = self.end >= self.max_hold_deadline
        self.renew_at = _round_down(sent + span / 3, ttl_ms / 30_000)

    def shorten(self, now: float, asked_ms: int) -> None:
        """Makes `end` earlier if a renewal that is about to be sent would shorten the lease."""
        if (end := now + asked_ms / 1000) + ROUNDING < self.end:
            self.is_last = False
        self.end = min(self.end, end)
        self.renew_at = min(self.renew_at, now + asked_ms / 3000)

    def note_unanswered(self, asked_ms: int) -> None:
        self.cap_ms = self._capped(asked_ms)

    def retry_at(self, instant: float) -> None:
        self.renew_at = _round_down(instant, MIN_BACKOFF / 5)

    def renewal_ms(self, now: float) -> int:
        if not self.is_fixed:
            return self.ttl_ms
        return min(max(math.ceil((self.target - now) * 1000), 1), self.ttl_ms)

    def hold_ms(self, now: float) -> int:
        """Returns how many milliseconds are left of the minimum hold."""
        return (
            min(math.ceil((self.hold_until - now) * 1000), self.ttl_ms)
            if now < self.hold_until
            else 0
        )

    def _capped(self, ms: int) -> int:
        return min(ms, self.cap_ms) if self.cap_ms else ms


def _round_down(instant: float, step: float) -> float:
    """Rounds down to a multiple of `step`, so that leases of similar age share a timer and a
    pipeline.
    """
    return instant // step * step
