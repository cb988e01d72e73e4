"""A queue of requests for one server, sent in pipelines over a bounded number of connections."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from .._adapter.borrowed import BorrowedClient
from .._adapter.direct import UNREAD, Direct
from .._adapter.topology import Address, Sender, Topology
from .._protocol.commands import pack
from .._protocol.constants import IN_FLIGHT
from .._protocol.request import Priority, Request
from .._runtime.base import Runtime
from .warnings import Backlog, Warnings

# Keeps many requests, each with its own back-off, from adding up to a storm of connections.
RECONNECT_PAUSE = 0.25
# A server that replies within so many seconds is near, and several callers may send by themselves.
# The first of a burst can then take all connections, which makes the others wait for a round trip.
NEAR = 0.001
# Twice as long as a worker may need to connect and get its replies.
STUCK_AFTER = 10.0

# Each request with its reply, or with the error of its attempt.
Outcomes = list[tuple[Request, object]]
# Connections, each with the time of its last use, the most recent one last. Lanes can share them,
# and change them only under the mutex: two users of one connection would take each other's replies.
Idle = deque[tuple[Sender, float]]


@dataclass(frozen=True)
class Bounds:
    connections: int
    pipelines: bool = False
    # So many of the connections are never taken by acquisitions.
    reserve: int = 0


@dataclass(eq=False, slots=True)
class Loan:
    """A connection on which a caller has sent its request."""

    request: Request
    sender: Sender
    direct: Direct
    epoch: int
    # Whether a worker is to read the reply.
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
        # Grows when `_busy` is reset, so that a late worker does not lower the new count.
        self._resets = 0
        # Not counted in `_busy`: a signal may interrupt a caller between any two assignments.
        self._loans: list[Loan] = []
        # By the reply to the latest loan.
        self._is_near = False
        self._connect_after = 0.0
        # No idle connection is from an earlier epoch. Another lane may have left some already.
        self._epoch = 0

    @property
    def has_connections(self) -> bool:
        return bool(self._busy or self._idle or self._loans)

    def add(self, request: Request) -> None:
        with self._runtime.mutex:
            request.queued = self._runtime.now()
            self._queues[request.priority].append(request)
            if self._runtime.is_async and not request.holder.borrowed:
                self._reset_if_stuck(self._queues[request.priority][0].queued, request.queued)
        self._start_if_needed()

    def send_directly(self, request: Request, until: float) -> bool:
        """Sends without a worker, unless that would hold others up. Returns whether it has.

        A worker takes over if the reply is slow or an error, or a signal interrupts the caller.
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
                # A signal before the loan costs the connection, which closes when dropped.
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
                # First, so that a caller's next request finds this connection free.
                with self._runtime.mutex:
                    if resets == self._resets:
                        self._busy -= 1
                self._on_outcomes(self.address, outcomes)

    async def close_idle(self, seconds: float = 0.0) -> None:
        """Closes the connections that have been unused for this long."""
        for connection in self._take_idle(seconds):
            await connection.close()

    def _reset_if_stuck(self, waiting_since: float, now: float) -> None:
        """A signal handler's exception can make asyncio drop the callback that ends an exchange."""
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

    def _keep(self, connection: Sender, epoch: int) -> bool:
        """Returns False for a connection that may lead to a former primary."""
        with self._runtime.mutex:
            if epoch != self._topology.epoch:
                return False
            self._idle.append((connection, self._runtime.now()))
            return True

    def _end_loan(self, loan: Loan, reply: object) -> None:
        self._is_near = self._runtime.now() < loan.request.sent + NEAR
        if reply is UNREAD:
            self._leave(loan)
            return
        loan.request.finish(reply)
        with self._runtime.mutex:
            self._loans.remove(loan)
            if not self._keep(loan.sender, loan.epoch):
                self._runtime.start(loan.sender.close)
        if any(self._queues.values()):
            self._start_if_needed()

    def _leave(self, loan: Loan | None) -> None:
        """Leaves the reply to a worker. Can be repeated."""
        if loan:
            loan.is_left = True
            self._runtime.start(self.drain)

    def _take_loan(self) -> Loan | None:
        with self._runtime.mutex:
            if not (left := [loan for loan in self._loans if loan.is_left]):
                return None
            if len(left) > 1:
                # Starts that coincide give one worker, and this reply may never come.
                self._runtime.start(self.drain)
            self._busy += 1
            self._loans.remove(left[0])
            return left[0]

    async def _finish_loan(self, loan: Loan, outcomes: Outcomes) -> None:
        batch = [] if loan.request.has_reply else [loan.request]
        try:
            self._start_if_needed()
            reply = await loan.direct.finish()
        except BaseException as error:
            await self._fail(loan.sender, batch, error, outcomes)
        else:
            outcomes += [(request, reply) for request in batch]
            await self._put_back(loan.sender, loan.epoch)

    def _next_queue(self, busy: int) -> deque[Request] | None:
        """The most urgent requests that may be sent with so many connections in use by workers."""
        bounds = self._bounds
        busy += len(self._loans)
        for priority, queue in self._queues.items():
            if queue:
                reserve = bounds.reserve if bounds.reserve and priority is Priority.ACQUIRE else 0
                return queue if busy <= bounds.connections - reserve else None
        return None

    def _start_if_needed(self) -> None:
        if self._next_queue(self._busy + 1):
            self._runtime.start(self.drain)

    def _reserve(self) -> Request | None:
        """Counts one more connection as busy, if a request waits for it, and returns that."""
        with self._runtime.mutex:
            if not (queue := self._next_queue(self._busy + 1)):
                return None
            self._busy += 1
            self._reserved_at = self._runtime.now()
            return queue[0]

    async def _send_pipeline(self, borrowed: BorrowedClient | None, outcomes: Outcomes) -> None:
        """Fills in the outcomes even if the task is cancelled, so that no request is forgotten."""
        connection, batch = None, []
        try:
            # Before connecting: a failover meanwhile must not make the connection look new.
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
        # The queued requests fail too: they need the cause, and maybe another server.
        outcomes += [(request, cause) for request in batch + self._take_all()]
        if connection:
            await connection.close()
        await self.close_idle()
        if cause is not error:
            raise error

    async def _put_back(self, connection: Sender, epoch: int) -> None:
        if not self._keep(connection, epoch):
            await connection.close()

    async def _connection(self, borrowed: BorrowedClient | None) -> Sender:
        stale = []
        with self._runtime.mutex:
            if self._epoch != (epoch := self._topology.epoch):
                self._epoch, stale = epoch, self._take_idle(0.0)
            elif self._idle:
                return self._idle.pop()[0]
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
