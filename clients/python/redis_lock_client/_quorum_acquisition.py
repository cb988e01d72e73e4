"""One call's wait for a lock over a quorum: first in the process's line, then at a coordinator."""

import math
import time

from ._acquisition import TOO_SLOW, Acquisition, busy
from ._errors import LockError
from ._lease import Lease
from ._line import Line
from ._link import QuorumLink
from ._protocol import GRACE, Name, explain, random_id
from ._quorum_attempt import Attempt
from ._request import Request
from ._settings import Settings

PROBE_INTERVAL = 1.0
# Longer waits are sent as "for ever", and ended by the caller's own clock.
MAX_BLOCK = 2**31 / 1000


class QuorumAcquisition(Acquisition):
    link: QuorumLink

    def __init__(self, link: QuorumLink, settings: Settings, owner: Name, deadline: float) -> None:
        super().__init__(link, settings, owner, deadline)
        self._owner = self._claim.owner
        self._attempt: Attempt | None = None

    async def run(self) -> Lease:
        link, key = self.link, self._claim.key
        line = Line(link.runtime, link.transport)
        if not self._settings.wait:
            return await self._ask(line)
        try:
            with link.runtime.mutex:
                line = link.lines.setdefault(key, line)
                line.join(self._event)
            await self._wait_in(line)
            return await self._ask(line)
        finally:
            with link.runtime.mutex:
                line.leave(self._event)
                if not line.head and link.lines.get(key) is line:
                    del link.lines[key]

    async def abandon(self) -> None:
        self._end_request()
        if attempt := self._attempt:
            attempt.abandon()
            await self._linger(lambda: attempt.is_undone)
        # No other acquisition has this owner, so what is left gets in nobody's way here.
        self.is_settled = True

    async def _wait_in(self, line: Line) -> None:
        self._check_open()
        while line.head is not self._event:
            if (left := self._deadline - time.monotonic()) > 0:
                await self._pause(left)
            elif line.cause:
                raise explain(line.cause)
            elif line.is_contended:
                raise busy(self._settings)
            else:
                # No coordinator has said that the lock is busy, so this caller asks for itself.
                return

    async def _ask(self, line: Line) -> Lease:
        failures = 0
        while True:
            blocks = line.is_contended and time.monotonic() < self._deadline
            attempt, reply = await self._make_attempt(line, blocks)
            if isinstance(reply, Exception):
                failures += 1
                await self._recover(line, attempt, reply, failures)
                continue
            failures, line.cause = 0, None
            self._note_reply()
            if reply is None:
                line.is_contended = True
            elif lease := await self._accept(attempt.request, blocks):
                self.is_settled = True
                return lease
            attempt.abandon()
            if time.monotonic() >= self._deadline:
                raise busy(self._settings) if reply is None else self._failure(TOO_SLOW)

    async def _make_attempt(self, line: Line, blocks: bool) -> tuple[Attempt, object]:
        """Returns the reply, or why there is none."""
        self._check_open()
        link, settings, limit = self.link, self._settings, self._deadline + GRACE
        owner = b"%s:%s" % (self._owner, random_id().encode())
        self._claim = link.claim(settings.key, owner, settings.ttl_ms)
        options = (*settings.mode, b"BLOCK", self._block_ms()) if blocks else settings.mode
        attempt = self._attempt = Attempt(link, self._claim, options, limit, self._event)
        request, probe_at = attempt.request, math.inf
        if blocks:
            line.send(attempt.coordinator, request)
            probe_at = time.monotonic() + PROBE_INTERVAL
        else:
            link.transport.send_to(attempt.coordinator, request)
            await link.transport.drain_if_starved()
        while not request.has_reply:
            now = time.monotonic()
            if attempt.failure or now >= limit:
                return attempt, attempt.failure or link.library.timeout(
                    "timeout waiting for a reply"
                )
            if now >= probe_at:
                probe_at = now + PROBE_INTERVAL
                attempt.probe()
            await self._pause(min(limit, probe_at) - now)
        return attempt, request.reply

    def _block_ms(self) -> int:
        left = self._deadline - time.monotonic()
        return max(math.ceil(left * 1000), 1) if left < MAX_BLOCK else 0

    async def _recover(self, line: Line, attempt: Attempt, error: Exception, failures: int) -> None:
        """Prepares for the next coordinator, or raises."""
        library, coordinators = self.link.library, self.link.transport
        if not library.is_transient(error):
            raise explain(error)
        coordinators.move_on(attempt.coordinator)
        attempt.abandon()
        if not library.is_timeout(error):
            self._cause = error
        line.is_contended, line.cause = False, self._cause or error
        self._note_failure(line.cause, failures // coordinators.count)
        now = time.monotonic()
        if now >= self._deadline + (GRACE if failures < coordinators.count else 0):
            raise self._failure("no reply from a coordinator")
        until = min(now + coordinators.retry_pause(failures), self._deadline)
        while (left := until - time.monotonic()) > 0:
            await self._pause(left)

    async def _accept(self, request: Request, has_blocked: bool) -> Lease | None:
        match request.reply:
            case [int(token), int(validity_ms)] if token > 0:
                # The time in the queue must not count against a lease that is never renewed.
                restarts = has_blocked and not self._settings.renew
                return await self._running_lease(token, request.sent, validity_ms, restarts)
        raise LockError(f"unexpected reply to LOCK.QACQUIRE: {request.reply!r}")
