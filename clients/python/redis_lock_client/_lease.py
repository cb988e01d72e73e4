"""A granted lock: held, then released or lost. It belongs to no thread or task."""

import enum
import json
import time
from collections.abc import Callable

from ._errors import logger
from ._link import Link
from ._protocol import CANCELLATION_GRACE, CLAIM_DELAY, MAX_BACKOFF, MIN_BACKOFF, Claim
from ._request import Priority, Request


class State(enum.Enum):
    HELD = enum.auto()
    LOST = enum.auto()
    RELEASED = enum.auto()


class Lease:
    def __init__(
        self, link: Link, claim: Claim, token: int, end: float, is_claimed: bool = True
    ) -> None:
        self.link = link
        self.token = token
        # Called in the background, and must not block.
        self.on_loss: Callable[[], None] | None = None
        self._claim = claim
        self._end = end
        self._is_claimed = is_claimed
        self._state = State.HELD
        self._due = 0.0
        # Whether the server has said that it no longer has the lock.
        self._is_gone = False
        self._renewal: Request | None = None

    @property
    def is_held(self) -> bool:
        if self.link.is_inherited:
            return False
        with self.link.runtime.mutex:
            return self._state is State.HELD and time.monotonic() < self._end

    def keep_alive(self) -> None:
        """Renews the lease until it is released, lost, or no longer referred to."""
        if not self._is_claimed:
            now = time.monotonic()
            self._wake_at(now + min(CLAIM_DELAY, (self._end - now) / 3))
            return
        ttl = self._claim.ttl
        # Rounding down lets the leases of about the same age share a pipeline.
        step = ttl / 30
        self._wake_at((self._end - ttl * 2 / 3) // step * step)

    def on_due(self, due: float) -> None:
        if self.link.is_inherited:
            return
        with self.link.runtime.mutex:
            if self._state is not State.HELD or due != self._due:
                return
            if self._renewal is None and self.is_held:
                self._renew()
                return
            cause = self._renewal.cause if self._renewal else None
            self.stop(State.LOST)
        self._report_loss("no renewal succeeded in time", cause)

    def stop(self, state: State = State.RELEASED) -> None:
        """Ends the lease in this process, without telling the server."""
        with self.link.runtime.mutex:
            self._state = state
            self.link.scheduler.remove(self, self._due)
            if self._renewal:
                self._renewal.cancel()

    async def release(self) -> bool:
        """Returns whether the lock was held to the end."""
        if self.link.is_inherited:
            return False
        with self.link.runtime.mutex:
            was_held, was_reported = self.is_held, self._state is State.LOST
            self.on_loss = None
            self.stop()
        if self._is_gone:
            return False
        # The server may still have a lease that is over here, but nobody waits for that reply.
        request = await self._send_release(wait_until=self._end if was_held else 0.0)
        if not was_held:
            if not was_reported:
                self._report_loss("the lease expired before the release")
            return False
        if not request.has_reply:
            self._report_loss("the lease expired during the release", request.cause)
            return False
        if isinstance(request.reply, Exception):
            raise request.reply
        if request.reply != 1:
            self._report_loss("the server no longer has it")
        return request.reply == 1

    async def _send_release(self, wait_until: float) -> Request:
        claim, replied = self._claim, self.link.runtime.event()
        expires = time.monotonic() + claim.ttl
        command = claim.release(self.token)
        request = Request(claim, command, Priority.RELEASE, expires, lambda _: replied.set())
        try:
            await self.link.transport.send_as_caller(request, wait_until, replied.wait)
            if (left := wait_until - time.monotonic()) > 0:
                await replied.wait(left)
        except GeneratorExit:
            raise
        except BaseException:
            # The program may end at once, and the background with it.
            await replied.wait(CANCELLATION_GRACE)
            raise
        return request

    def _wake_at(self, due: float) -> None:
        self.link.scheduler.remove(self, self._due)
        self._due = due
        self.link.scheduler.add(self, due)

    def _renew(self) -> None:
        claim = self._claim
        self._wake_at(self._end)
        self._renewal = Request(
            claim,
            claim.renew(self.token),
            Priority.RENEWAL,
            self._end,
            self._on_renewal,
            max_backoff=min(max(claim.ttl / 10, MIN_BACKOFF), MAX_BACKOFF),
        )
        self.link.transport.send(self._renewal)

    def _on_renewal(self, renewal: Request) -> None:
        with self.link.runtime.mutex:
            # A late reply revives nothing: the work may have seen the loss already.
            if not self.is_held:
                return
            self._renewal = None
            if renewal.reply == 1:
                self._end = renewal.sent + self._claim.ttl
                self._is_claimed = True
                self.keep_alive()
                return
            self._is_gone = True
            self.stop(State.LOST)
        self._report_loss("the server no longer has it")

    def _report_loss(self, reason: str, cause: Exception | None = None) -> None:
        if on_loss := self.on_loss:
            on_loss()
        key = json.dumps(self._claim.key.decode(errors="backslashreplace"))
        # A release logs on its caller's thread, since the program may end right after it.
        warn = logger.warning if self._state is State.RELEASED else self.link.warnings.add
        warn("lock %s was lost: %s", key, f"{reason}: {cause!r}" if cause else reason)
