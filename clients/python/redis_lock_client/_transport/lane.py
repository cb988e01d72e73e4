"""A queue of requests for one server, sent in pipelines over a bounded number of connections."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from .._adapter.borrowed import BorrowedClient
from .._adapter.connection import Connection
from .._adapter.direct import UNREAD, Direct
from .._adapter.topology import Address, Sender, Topology
from .._protocol.commands import pack
from .._protocol.constants import IN_FLIGHT
from .._protocol.request import Priority, Request
from .._runtime.base import Runtime
from .warnings import Backlog, Warnings

# The pause, in seconds, after a failed connect. Without it, many requests with separate back-offs
# would cause a storm of connections.
RECONNECT_PAUSE = 0.25
# A server that replies within this many seconds counts as near, and several callers may then send
# directly at once. With a distant server, the first callers of a burst would take all connections
# and make the others wait for a round trip.
NEAR = 0.001
# A near server counts as distant after this many slower replies in a row. A single slow reply
# usually means only that its caller had to wait for the CPU or the GIL.
SLOW_REPLIES = 8
# A lane whose requests have not moved for this many seconds is stuck. It is twice the time that a
# worker may need to connect and get its replies.
STUCK_AFTER = 10.0

# Each request with its reply, or with the error of its attempt.
Outcomes = list[tuple[Request, object]]
# Idle connections, each with the time of its last use, the most recent one last. Lanes can share
# this queue. They change it only under the mutex, because two users of one connection would read
# each other's replies.
Idle = deque[tuple[Sender, float]]


@dataclass(frozen=True)
class Bounds:
    connections: int
    pipelines: bool = False
    # This many of the connections are reserved for requests other than acquisitions.
    reserve: int = 0


@dataclass(eq=False, slots=True)
class Loan:
    """A connection that is lent to a caller, which has sent its request on it without a worker."""

    request: Request
    sender: Sender
    direct: Direct
    epoch: int
    # True once the caller has left it to a worker to read the reply.
    is_left: bool = False


class Lane:
    def __init__(
        self,
        runtime: Runtime,
        topology: Topology,
        address: Address,
        bounds: Bounds,
        idle: Idle,
        warnings: Warnings,
        on_outcomes: Callable[[Address, Outcomes], None],
    ) -> None:
        self.address = address
        self._runtime = runtime
        self._topology = topology
        self._bounds = bounds
        self._batch_size = IN_FLIGHT // bounds.connections if bounds.pipelines else 1
        self._backlog = Backlog(warnings)
        self._on_outcomes = on_outcomes
        self._queues: dict[Priority, deque[Request]] = {each: deque() for each in Priority}
        self._idle = idle
        self._busy = 0
        self._reserved_at = 0.0
        # Incremented when `_busy` is reset, so that a worker from before the reset does not lower
        # the new count.
        self._resets = 0
        # Loans are not counted in `_busy`, because a signal could interrupt a caller between
        # updating the list and the count.
        self._loans: list[Loan] = []
        # Whether one of the last `SLOW_REPLIES` direct requests got its reply within `NEAR`
        # seconds. Both fields change without the mutex, because a lost update only affects speed.
        self._is_near = False
        self._slow_replies = 0
        self._connect_after = 0.0
        # The topology's epoch when the idle connections were last checked. It starts at 0, because
        # another lane may have left old connections in `idle`.
        self._epoch = 0

    @property
    def has_connections(self) -> bool:
        return bool(self._busy or self._idle or self._loans)

    @property
    def has_requests(self) -> bool:
        return any(self._queues.values())

    def add(self, request: Request) -> None:
        with self._runtime.mutex:
            request.queued = self._runtime.now()
            self._queues[request.priority].append(request)
            if self._runtime.is_async and not request.holder.borrowed:
                self._reset_if_stuck(self._queues[request.priority][0].queued, request.queued)
        self._start_if_needed()

    def send_directly(self, request: Request, until: float) -> bool:
        """Sends a request from the caller, unless that would delay others. Returns whether it was
        sent.

        A worker takes over if the reply is slow or an error, or if a signal interrupts the caller.
        """
        loan = None
        try:
            with self._runtime.mutex:
                most = self._bounds.connections if self._is_near else 1
                is_full = self._busy + len(self._loans) >= most
                if is_full or not self._idle or any(self._queues.values()):
                    return False
                now = self._runtime.now()
                if self._epoch != self._topology.epoch or not request.is_wanted(now):
                    return False
                # If a signal arrives before the loan is recorded, the connection is merely dropped,
                # which closes it.
                connection, last_use = self._idle.pop()
                if now >= until or not (direct := connection.direct) or not direct.is_usable():
                    self._idle.append((connection, last_use))
                    return False
                loan = Loan(request, connection, direct, self._epoch)
                self._loans.append(loan)
                request.sent = now
            direct.ask(pack(request.command), until - now, partial(self._end_loan, loan))
        except BaseException:
            self._leave(loan)
            raise
        return True

    async def drain(self) -> None:
        """Sends pipelines for as long as there are requests and a free connection."""
        while work := self._take_loan() or self._reserve():
            outcomes: Outcomes = []
            resets = self._resets
            try:
                if isinstance(work, Loan):
                    await self._finish_loan(work, outcomes)
                else:
                    await self._send_pipeline(work.holder.borrowed, outcomes)
            finally:
                # Free the connection before reporting the outcomes, so that a woken caller's next
                # request can use it.
                with self._runtime.mutex:
                    if resets == self._resets:
                        self._busy -= 1
                self._on_outcomes(self.address, outcomes)

    async def close_idle(self, seconds: float = 0.0) -> None:
        """Closes the connections that have been idle for at least `seconds`."""
        for connection in self._take_idle(seconds):
            await connection.close()

    def _reset_if_stuck(self, waiting_since: float, now: float) -> None:
        """Resets the count of busy connections if requests have not moved for `STUCK_AFTER`
        seconds.

        A signal handler's exception can make asyncio drop the callback that would have ended an
        exchange.
        """
        if now > max(waiting_since, self._reserved_at) + STUCK_AFTER:
            self._busy, self._resets, self._reserved_at = 0, self._resets + 1, now
            for loan in self._loans:
                self._leave(loan)

    def _take_idle(self, seconds: float) -> list[Sender]:
        unused = []
        with self._runtime.mutex:
            while self._idle and self._idle[0][1] + seconds <= self._runtime.now():
                unused.append(self._idle.popleft()[0])
        return unused

    def _keep(self, connection: Sender, epoch: int, now: float) -> bool:
        """Returns a connection to the idle queue. The caller must hold the mutex.

        Returns False instead if it may lead to a former primary.
        """
        if epoch != self._topology.epoch:
            return False
        self._idle.append((connection, now))
        return True

    def _end_loan(self, loan: Loan, reply: object) -> None:
        now = self._runtime.now()
        # A timer can end the wait soon after the request was sent, which proves nothing.
        if reply is not UNREAD and now < loan.request.sent + NEAR:
            self._is_near, self._slow_replies = True, 0
        else:
            self._slow_replies += 1
            if self._slow_replies >= SLOW_REPLIES:
                self._is_near = False
        if reply is UNREAD:
            self._leave(loan)
            return
        loan.request.finish(reply)
        with self._runtime.mutex:
            self._loans.remove(loan)
            if not self._keep(loan.sender, loan.epoch, now):
                self._runtime.start(loan.sender.close)
        if any(self._queues.values()):
            self._start_if_needed()

    def _leave(self, loan: Loan | None) -> None:
        """Hands a loan to a worker, which reads the reply. Calling this twice is harmless."""
        if loan:
            loan.is_left = True
            self._runtime.start(self.drain)

    def _take_loan(self) -> Loan | None:
        with self._runtime.mutex:
            if not (left := [loan for loan in self._loans if loan.is_left]):
                return None
            if len(left) > 1:
                # Start another worker for the other loans. Simultaneous starts are merged into one
                # worker, and this one may wait long for its reply.
                self._runtime.start(self.drain)
            self._busy += 1
            self._loans.remove(left[0])
            return left[0]

    async def _finish_loan(self, loan: Loan, outcomes: Outcomes) -> None:
        batch = [] if loan.request.has_reply else [loan.request]
        try:
            self._start_if_needed()
            reply = await loan.direct.finish()
        except InterruptedError as error:
            # A signal has spoiled only this connection. The queue must go on, because a guarded
            # write that failed with it would not be repeated.
            outcomes += [(request, error) for request in batch]
            await loan.sender.close()
        except BaseException as error:
            await self._fail(loan.sender, batch, error, outcomes)
        else:
            outcomes += [(request, reply) for request in batch]
            await self._put_back(loan.sender, loan.epoch)

    def _next_queue(self, busy: int) -> deque[Request] | None:
        """Returns the most urgent queue with requests, or None if it may not send while workers use
        `busy` connections.
        """
        bounds = self._bounds
        busy += len(self._loans)
        for priority, queue in self._queues.items():
            if queue:
                reserve = bounds.reserve if bounds.reserve and priority is Priority.ACQUIRE else 0
                # A worker that the exit has stopped never frees its connection.
                has_room = busy <= bounds.connections - reserve or self._runtime.is_exiting()
                return queue if has_room else None
        return None

    def _start_if_needed(self) -> None:
        if self._next_queue(self._busy + 1):
            self._runtime.start(self.drain)

    def _reserve(self) -> Request | None:
        """If a request is waiting and a connection is free, counts that connection as busy and
        returns the request.
        """
        with self._runtime.mutex:
            if not (queue := self._next_queue(self._busy + 1)):
                return None
            self._busy += 1
            self._reserved_at = self._runtime.now()
            return queue[0]

    async def _send_pipeline(self, borrowed: BorrowedClient | None, outcomes: Outcomes) -> None:
        """Sends one batch, and appends to `outcomes` even if the task is cancelled, so that no
        request is forgotten.
        """
        connection, batch = None, []
        try:
            # Read the epoch before connecting, so that a failover during the connect marks the
            # connection as outdated.
            epoch = self._topology.epoch
            connection = await self._connection(borrowed)
            batch = self._take_batch()
            self._start_if_needed()
            outcomes += zip(batch, await connection.send(batch), strict=True)
        except BaseException as error:
            await self._fail(connection, batch, error, outcomes)
        else:
            await self._put_back(connection, epoch)

    async def _fail(
        self,
        connection: Sender | None,
        batch: list[Request],
        error: BaseException,
        outcomes: Outcomes,
    ) -> None:
        cause = error if isinstance(error, Exception) else InterruptedError("cancelled")
        # Fail the queued requests too, so that they learn the cause and can be routed to another
        # server.
        outcomes += [(request, cause) for request in batch + self._take_all()]
        if connection:
            await connection.close()
        await self.close_idle()
        if cause is not error:
            raise error

    async def _put_back(self, connection: Sender, epoch: int) -> None:
        with self._runtime.mutex:
            is_kept = self._keep(connection, epoch, self._runtime.now())
        if not is_kept:
            await connection.close()

    async def _connection(self, borrowed: BorrowedClient | None) -> Sender:
        stale, idle = [], None
        with self._runtime.mutex:
            if self._epoch != (epoch := self._topology.epoch):
                self._epoch, stale = epoch, self._take_idle(0.0)
            elif self._idle:
                idle = self._idle.pop()[0]
            # A guarded write is never repeated, so it must not find out that the server has left.
            has_write = any(each.is_single for each in self._queues[Priority.RELEASE])
        if idle:
            if not (has_write and isinstance(idle, Connection) and await idle.is_stale()):
                return idle
            stale = [idle, *self._take_idle(0.0)]
        for connection in stale:
            await connection.close()
        if (pause := self._connect_after - self._runtime.now()) > 0:
            await self._runtime.sleep(pause)
        try:
            return await self._topology.sender(self.address, borrowed)
        except Exception:
            self._connect_after = self._runtime.now() + RECONNECT_PAUSE
            raise

    def _take_batch(self) -> list[Request]:
        batch: list[Request] = []
        with self._runtime.mutex:
            now = self._runtime.now()
            while len(batch) < self._batch_size and (queue := self._next_queue(self._busy)):
                request = queue.popleft()
                if request.is_wanted(now):
                    request.sent = now
                    batch.append(request)
                    if request.lease_ms:
                        self._backlog.note_renewal(request.queued, now, request.lease_ms / 1000)
        return batch

    def _take_all(self) -> list[Request]:
        with self._runtime.mutex:
            requests = [request for queue in self._queues.values() for request in queue]
            for queue in self._queues.values():
                queue.clear()
        return requests
