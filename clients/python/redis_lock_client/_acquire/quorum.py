"""One call's wait over a quorum: first in the local queue, then at a coordinator."""

import math

from .._errors import LockError
from .._lease.lease import Lease
from .._protocol.commands import Name, random_id
from .._protocol.constants import GRACE
from .._protocol.replies import explain
from .._protocol.request import Request
from .._protocol.settings import Settings
from .._transport.local_queue import LocalQueue
from .._transport.session import QuorumSession
from .acquisition import TOO_SLOW, Acquisition, busy
from .quorum_attempt import Attempt

PROBE_INTERVAL = 1.0
# Longer waits are sent as "for ever", and ended by the caller's own clock.
MAX_BLOCK = 2**31 / 1000


class QuorumAcquisition(Acquisition):
    session: QuorumSession

    def __init__(
        self, session: QuorumSession, settings: Settings, owner: Name, deadline: float
    ) -> None:
        super().__init__(session, settings, owner, deadline)
        self._owner = self._holder.owner
        self._attempt: Attempt | None = None

    async def run(self) -> Lease:
        session, key = self.session, self._holder.key
        queue = LocalQueue(session.runtime, session.transport)
        if not self._settings.wait:
            return await self._ask(queue)
        try:
            with session.runtime.mutex:
                queue = session.local_queues.setdefault(key, queue)
                queue.join(self._event)
            await self._wait_in(queue)
            return await self._ask(queue)
        finally:
            with session.runtime.mutex:
                queue.leave(self._event)
                if not queue.head and session.local_queues.get(key) is queue:
                    del session.local_queues[key]

    async def abandon(self) -> None:
        self._end_request()
        if attempt := self._attempt:
            attempt.abandon()
            await self._linger(lambda: attempt.is_undone)
        # No other acquisition has this owner, so what is left gets in nobody's way here.
        self.is_settled = True

    async def _wait_in(self, queue: LocalQueue) -> None:
        self._check_open()
        while queue.head is not self._event:
            if (left := self._deadline - self.session.runtime.now()) > 0:
                await self._pause(left)
            elif queue.cause:
                raise explain(queue.cause)
            elif queue.is_contended:
                raise busy(self._settings)
            else:
                # No coordinator has said that the lock is busy, so this caller asks for itself.
                return

    async def _ask(self, queue: LocalQueue) -> Lease:
        failures = 0
        while True:
            blocks = queue.is_contended and self.session.runtime.now() < self._deadline
            attempt, reply = await self._make_attempt(queue, blocks)
            if isinstance(reply, Exception):
                failures += 1
                await self._recover(queue, attempt, reply, failures)
                continue
            failures, queue.cause = 0, None
            self._note_reply()
            if reply is None:
                queue.is_contended = True
            elif lease := await self._accept(attempt.request, blocks):
                self.is_settled = True
                return lease
            attempt.abandon()
            if self.session.runtime.now() >= self._deadline:
                raise busy(self._settings) if reply is None else self._failure(TOO_SLOW)

    async def _make_attempt(self, queue: LocalQueue, blocks: bool) -> tuple[Attempt, object]:
        """Returns the reply, or why there is none."""
        self._check_open()
        session, settings, limit = self.session, self._settings, self._deadline + GRACE
        owner = b"%s:%s" % (self._owner, random_id().encode())
        self._holder = session.holder(settings.key, owner, settings.ttl_ms)
        options = (*settings.mode, b"BLOCK", self._block_ms()) if blocks else settings.mode
        attempt = self._attempt = Attempt(session, self._holder, options, limit, self._event)
        request, probe_at = attempt.request, math.inf
        if blocks:
            queue.send(attempt.coordinator, request)
            probe_at = self.session.runtime.now() + PROBE_INTERVAL
        else:
            session.transport.send_to(attempt.coordinator, request)
            await session.transport.drain_if_starved()
        while not request.has_reply:
            now = self.session.runtime.now()
            if attempt.failure or now >= limit:
                return attempt, attempt.failure or session.library.timeout(
                    "timeout waiting for a reply"
                )
            if now >= probe_at:
                probe_at = now + PROBE_INTERVAL
                attempt.probe()
            await self._pause(min(limit, probe_at) - now)
        return attempt, request.reply

    def _block_ms(self) -> int:
        left = self._deadline - self.session.runtime.now()
        return max(math.ceil(left * 1000), 1) if left < MAX_BLOCK else 0

    async def _recover(
        self, queue: LocalQueue, attempt: Attempt, error: Exception, failures: int
    ) -> None:
        """Prepares for the next coordinator, or raises."""
        library, coordinators = self.session.library, self.session.transport
        if not library.is_transient(error):
            raise explain(error)
        coordinators.move_on(attempt.coordinator)
        attempt.abandon()
        if not library.is_timeout(error):
            self._cause = error
        queue.is_contended, queue.cause = False, self._cause or error
        self._note_failure(queue.cause, failures // coordinators.count)
        now = self.session.runtime.now()
        if now >= self._deadline + (GRACE if failures < coordinators.count else 0):
            raise self._failure("no reply from a coordinator")
        until = min(now + coordinators.retry_pause(failures), self._deadline)
        while (left := until - self.session.runtime.now()) > 0:
            await self._pause(left)

    async def _accept(self, request: Request, has_blocked: bool) -> Lease | None:
        match request.reply:
            case [int(token), int(validity_ms)] if token > 0:
                # The time in the queue must not count against a lease that is never renewed.
                restarts = has_blocked and not self._settings.renew
                return await self._running_lease(token, request.sent, validity_ms, restarts)
        raise LockError(f"unexpected reply to LOCK.QACQUIRE: {request.reply!r}")
