"""Acquires a lock over a quorum.

A call waits in this process's queue first, and then at a coordinator.
"""

import math

from .._errors import LockError
from .._lease.lease import Lease
from .._protocol.commands import Name, random_id
from .._protocol.constants import ATTEMPT_TIMEOUT, GRACE
from .._protocol.replies import explain
from .._protocol.request import Request
from .._protocol.settings import Settings
from .._transport.local_queue import LocalQueue
from .._transport.session import QuorumSession
from .acquisition import Acquisition, busy
from .quorum_attempt import Attempt

PROBE_INTERVAL = 1.0
# Limits how many unanswered attempts a call remembers during a long outage. Older ones are still
# released in the background.
MAX_UNANSWERED = 32
# A wait of more seconds than this is sent as `BLOCK 0`, which has no timeout. The caller then
# enforces the deadline.
MAX_BLOCK = 2**31 / 1000
NO_WAIT_AT_EXIT = "waiting on a quorum needs a worker thread, and the exit has stopped them"


class QuorumAcquisition(Acquisition):
    session: QuorumSession

    def __init__(
        self, session: QuorumSession, settings: Settings, owner: Name, deadline: float
    ) -> None:
        super().__init__(session, settings, owner, deadline)
        self._owner = self._holder.owner
        self._attempt: Attempt | None = None
        # The latest attempts that got no answer, and so may have been granted the lock.
        self._unanswered: list[Attempt] = []
        self._queue = LocalQueue(session.runtime, session.transport)

    async def run(self) -> Lease:
        session, queue = self.session, self._queue
        # The exit may have stopped the threads that are ahead in the queue.
        if not self._settings.wait or session.runtime.is_exiting():
            return await self._ask(queue)
        try:
            with session.runtime.mutex:
                queue = self._queue = session.local_queues.get(self._holder.key, queue)
                session.local_queues[self._holder.key] = queue
                queue.join(self._event)
            await self._wait_in(queue)
            return await self._ask(queue)
        finally:
            self._leave_queue()

    async def abandon(self) -> None:
        # `run` leaves the queue too, but a signal may have interrupted that.
        self._leave_queue()
        self._end_request()
        if attempt := self._attempt:
            attempt.abandon()
            await self._linger(lambda: attempt.is_undone)
        # Each attempt has a unique owner, so a leftover grant cannot cause a false deadlock for a
        # later call.
        self.is_settled = True

    def _leave_queue(self) -> None:
        queues, key = self.session.local_queues, self._holder.key
        with self.session.runtime.mutex:
            self._queue.leave(self._event)
            if not self._queue.head and queues.get(key) is self._queue:
                del queues[key]

    async def _wait_in(self, queue: LocalQueue) -> None:
        self._check_open()
        while queue.head is not self._event:
            if (left := self._deadline - self.session.runtime.now()) > 0:
                await self._pause(left)
            elif cause := queue.cause:
                raise explain(cause)
            elif queue.is_contended:
                raise busy(self._settings)
            else:
                # No coordinator has said that the lock is busy, so this caller asks for itself.
                return

    async def _ask(self, queue: LocalQueue) -> Lease:
        failures = 0
        while True:
            blocks = queue.is_contended and self.session.runtime.now() < self._deadline
            if blocks and self.session.runtime.is_exiting():
                raise LockError(f"{self._settings.key!r} is taken: {NO_WAIT_AT_EXIT}")
            attempt, reply = await self._make_attempt(queue, blocks, failures)
            if self._follow_limit(reply):
                continue
            if isinstance(reply, Exception):
                failures += 1
                await self._recover(queue, attempt, reply, failures)
                continue
            failures = 0
            if reply is None and self._unanswered:
                # The holder may be one of this call's own attempts.
                await self._undo_unanswered()
                continue
            queue.cause = None
            self._note_reply()
            if reply is None:
                queue.is_contended = True
            elif lease := await self._accept(attempt.request, blocks):
                self.is_settled = True
                return lease
            self._abandon_attempt(attempt)
            if self.session.runtime.now() >= self._deadline:
                raise busy(self._settings) if reply is None else self._too_slow()

    def _abandon_attempt(self, attempt: Attempt) -> None:
        attempt.abandon()
        if attempt.may_hold:
            self._unanswered = [*self._unanswered[-MAX_UNANSWERED:], attempt]

    async def _undo_unanswered(self) -> None:
        """Releases any lock that this call's unanswered attempts were granted.

        Raises if a release is refused, or the call's time runs out.
        """
        attempts, self._unanswered = self._unanswered, []
        releases = [(attempt, attempt.release()) for attempt in attempts]
        await self.session.transport.drain_if_starved()
        for attempt, release in releases:
            while not release.has_reply and (left := self._time_left(release.expires)) > 0:
                await self._pause(left)
            if isinstance(release.reply, Exception):
                raise explain(release.reply)
            if not release.has_reply:
                self._unanswered.append(attempt)
                if release.cause:
                    self._note_cause(release.cause)
        if self._time_left() <= 0:
            raise self._failure()

    async def _make_attempt(
        self, queue: LocalQueue, blocks: bool, failures: int
    ) -> tuple[Attempt, object]:
        """Sends one attempt.

        Returns it with its reply, or with the error that explains why there is none.
        """
        self._check_open()
        session, settings, coordinators = self.session, self._settings, self.session.transport
        owner = b"%s:%s" % (self._owner, random_id().encode())
        self._holder = session.holder(settings.key, owner, self._holder.ttl_ms)
        options = (*settings.mode, b"BLOCK", self._block_ms()) if blocks else settings.mode
        attempt = Attempt(session, self._holder, options, self._event, self.is_client_closed)
        self._attempt = attempt
        request, probe_at = attempt.request, math.inf
        if blocks:
            queue.send(attempt.coordinator, request)
            probe_at = session.runtime.now() + PROBE_INTERVAL
        else:
            coordinators.send_to(attempt.coordinator, request, self._share_of_time(failures))
            await coordinators.drain_if_starved()
        while not request.has_reply:
            if attempt.failure or self._time_left() <= 0:
                return attempt, attempt.failure or coordinators.silence(attempt.coordinator)
            if session.runtime.now() >= probe_at:
                probe_at = session.runtime.now() + PROBE_INTERVAL
                attempt.probe()
            await self._pause(self._time_left(probe_at))
        return attempt, request.reply

    def _share_of_time(self, failures: int) -> float | None:
        """Returns a shorter timeout that leaves time for the untried coordinators, or None for the
        default.
        """
        count = self.session.transport.count
        untried = count - failures % count
        share = self._time_left() / untried
        return share if untried > 1 and share < ATTEMPT_TIMEOUT else None

    def _block_ms(self) -> int:
        left = self._deadline - self.session.runtime.now()
        return max(math.ceil(left * 1000), 1) if left < MAX_BLOCK else 0

    async def _recover(
        self, queue: LocalQueue, attempt: Attempt, error: Exception, failures: int
    ) -> None:
        """Handles a failed attempt: moves to the next coordinator and backs off.

        Raises if the error is permanent or the time is over.
        """
        library, coordinators = self.session.library, self.session.transport
        if not library.is_transient(error):
            raise explain(error)
        attempt.failure = error
        coordinators.move_on(attempt.coordinator)
        self._abandon_attempt(attempt)
        queue.cause = cause = self._note_cause(error)
        queue.is_contended = False
        self._note_failure(cause, failures // coordinators.count)
        now = self.session.runtime.now()
        # Each coordinator is tried once even after the wait has ended. Further rounds need a
        # `failover_timeout`.
        goes_on = failures < coordinators.count or self._settings.grace > GRACE
        until = now + coordinators.retry_pause(failures)
        if now >= (self._grace.end if goes_on else self._deadline):
            raise self._failure()
        while (left := self._time_left(until if goes_on else min(until, self._deadline))) > 0:
            await self._pause(left)
        if self._time_left() <= 0:
            raise self._failure()

    async def _accept(self, request: Request, has_blocked: bool) -> Lease | None:
        match request.reply:
            case [int(token), int(validity_ms)] if token > 0:
                # A lease counts from when its request was sent. Restart a fixed lease, so that the
                # time in the queue does not shorten it.
                restarts = has_blocked and not self._settings.renew
                return await self._running_lease(token, request.sent, validity_ms, restarts)
        raise LockError(f"unexpected reply to LOCK.QACQUIRE: {request.reply!r}")
