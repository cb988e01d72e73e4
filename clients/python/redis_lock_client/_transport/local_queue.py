"""The queue of this process's waiters for one key of a quorum.

They share one connection for BLOCK.
"""

from collections import OrderedDict

from .._adapter.connection import Connection
from .._protocol.request import Request
from .._runtime.base import Event, Runtime
from .coordinators import Coordinators


class LocalQueue:
    """The waiters for one key. Callers must hold the runtime's mutex for `join` and `leave`."""

    def __init__(self, runtime: Runtime, coordinators: Coordinators) -> None:
        # True if a coordinator has said that the lock is taken, and no coordinator has failed
        # since.
        self.is_contended = False
        # The last error, unless a coordinator has answered since.
        self.cause: Exception | None = None
        self._runtime = runtime
        self._coordinators = coordinators
        self._waiters: OrderedDict[Event, None] = OrderedDict()
        # The connection while no request is using it, with the index of its coordinator.
        self._idle: tuple[Connection, int] | None = None

    @property
    def head(self) -> Event | None:
        with self._runtime.mutex:
            return next(iter(self._waiters), None)

    def join(self, waiter: Event) -> None:
        self._waiters[waiter] = None

    def leave(self, waiter: Event) -> None:
        self._waiters.pop(waiter, None)
        if head := self.head:
            head.set()
        elif self._idle:
            self._runtime.start(self._idle[0].close)
            self._idle = None

    def send(self, index: int, request: Request) -> None:
        """Sends a request with BLOCK, without retries.

        If the request expires, its connection is closed and it fails.
        """
        self._runtime.start(lambda: self._block(index, request))

    async def _block(self, index: int, request: Request) -> None:
        connection = None
        reply: object = InterruptedError("cancelled")
        try:
            connection = await self._connection(index)
            with self._runtime.mutex:
                if not request.is_wanted(now := self._runtime.now()):
                    return
                request.sent = now
            reply = await connection.block(
                request.command, lambda: request.is_wanted(self._runtime.now())
            )
            with self._runtime.mutex:
                if self._waiters and not self._idle:
                    self._idle, connection = (connection, index), None
        except Exception as error:
            reply = error
        finally:
            if connection:
                await connection.close()
            with self._runtime.mutex:
                request.finish(reply)

    async def _connection(self, index: int) -> Connection:
        with self._runtime.mutex:
            idle, self._idle = self._idle, None
        if idle:
            connection, leads_to = idle
            if leads_to == index:
                return connection
            await connection.close()
        return await self._coordinators.connect(index)
