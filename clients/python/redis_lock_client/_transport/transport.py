"""Gets each request to the primary that has its key: routing, retries and lookups."""

from collections.abc import Awaitable, Callable

from .._adapter.topology import Address, Topology
from .._protocol.constants import CONNECTIONS, LOOKUP_INTERVAL, MAX_BACKOFF, backoff
from .._protocol.request import Priority, Request
from .._runtime.base import Runtime
from .lane import Lane, Outcomes

# Nodes that disagree about a slot would pass a request back and forth.
MAX_REDIRECTIONS = 5


class Transport:
    def __init__(self, runtime: Runtime, topology: Topology, on_use: Callable[[], None]) -> None:
        self._runtime = runtime
        self._topology = topology
        self._library = topology.library
        self._on_use = on_use
        # By server, and by what the lane is for.
        self._lanes: dict[tuple[Address, str], Lane] = {}
        self._unrouted: list[Request] = []
        self._wants_lookup = False
        self._is_looking_up = False
        self._next_lookup = 0.0

    @property
    def has_connections(self) -> bool:
        return any(lane.has_connections for lane in self._lanes.copy().values())

    def send(self, request: Request) -> None:
        request.needs_asking = False
        request.redirections = 0
        if address := self._topology.address_of(request.holder.key):
            self._lane(address, request).add(request)
        else:
            with self._runtime.mutex:
                self._unrouted.append(request)
            self.request_lookup()

    async def send_as_caller(
        self, request: Request, until: float, pause: Callable[[float], Awaitable[None]]
    ) -> None:
        """Sends a request whose reply the caller relies on.

        If the key may depend on the thread, all attempts are made here, and none after `until`
        but the first. A retry in the background could be granted another key.
        """
        borrowed = self._topology.borrowed
        if not borrowed or not borrowed.needs_callers_thread:
            await self.send_even_without_threads(request)
            return
        self._on_use()
        while not request.sent or self._runtime.now() < until:
            request.sent = self._runtime.now()
            try:
                [reply] = await borrowed.send([request])
            except BaseException as error:
                if not isinstance(error, Exception) or not self._library.is_transient(error):
                    if request.is_single:
                        request.finish(InterruptedError("interrupted"))
                    elif request.priority is Priority.RELEASE:
                        # A signal must not leave the lock held. Nobody reads this copy's reply.
                        self.send(request)
                    raise
                reply = error
            if (
                request.is_single
                or not isinstance(reply, Exception)
                or not self._library.is_transient(reply)
            ):
                request.finish(reply)
                return
            request.note_failure(reply, self._library.is_timeout(reply))
            if address := self._topology.address_of(request.holder.key):
                self._topology.suspect(address, reply)
            self.request_lookup()
            seconds = backoff(request.failures)
            await pause(min(seconds, until - self._runtime.now()))

    async def send_even_without_threads(self, request: Request) -> None:
        """Like `send`, but also works where no thread can start, as in an `atexit` handler."""
        self.send(request)
        await self.drain_if_starved()

    async def drain_if_starved(self) -> None:
        if self._runtime.is_starved():
            await self._look_up()
            for lane in self._lanes.copy().values():
                await lane.drain()

    def retry_pause(self, failures: int, longest: float = MAX_BACKOFF) -> float:
        return backoff(failures, longest)

    def request_lookup(self) -> None:
        self._wants_lookup = True
        if not self._is_looking_up:
            self._runtime.start(self._look_up)

    async def close_idle(self, seconds: float = 0.0) -> None:
        """Closes the connections that have been unused for this long."""
        lanes = self._lanes.copy().values()
        for lane in lanes:
            await lane.close_idle(seconds)
        if not self.has_connections:
            # Without a connection, a failover goes unnoticed.
            for lane in lanes:
                self._topology.suspect(lane.address, None)

    def _lane(self, address: Address, request: Request) -> Lane:
        borrowed = self._topology.borrowed
        total = borrowed.share if borrowed else CONNECTIONS
        if request.priority is Priority.RENEWAL and total > 1:
            purpose, connections, pipelines = "renewals", 1, not borrowed
        elif request.command[0] == "LOCK.QINFO":
            # It holds up its connection until the slowest node has answered.
            purpose, connections, pipelines = "probes", 1, False
        else:
            purpose, connections, pipelines = "others", max(total - 1, 1), not borrowed
        if lane := self._lanes.get((address, purpose)):
            return lane
        lane = Lane(self._runtime, self._topology, address, connections, pipelines, self._settle)
        return self._lanes.setdefault((address, purpose), lane)

    def _settle(self, address: Address, outcomes: Outcomes) -> None:
        self._on_use()
        failures = []
        for request, reply in outcomes:
            if not isinstance(reply, Exception):
                request.finish(reply)
            elif target := self._topology.redirect(reply, address):
                self._redirect(request, reply, target)
            else:
                # A cancelled task says nothing about the server, and the loop may be ending.
                if self._library.is_transient(reply) and not isinstance(reply, InterruptedError):
                    self._topology.suspect(address, reply)
                    self.request_lookup()
                failures.append((request, reply))
        self._fail(failures)

    def _redirect(self, request: Request, error: Exception, target: Address) -> None:
        request.redirections += 1
        if request.redirections > MAX_REDIRECTIONS:
            self._fail([(request, self._library.errors.TryAgainError(f"redirected to {error}"))])
            return
        request.needs_asking = not isinstance(error, self._library.errors.MovedError)
        self._lane(target, request).add(request)

    def _fail(self, failures: list[tuple[Request, Exception]]) -> None:
        retries = []
        for request, error in failures:
            may_pass = request.priority is Priority.RENEWAL or self._library.is_transient(error)
            if may_pass and not request.is_single:
                request.note_failure(error, self._library.is_timeout(error))
                retries.append(request)
            else:
                request.finish(error)
        if retries:
            # One pause for all keeps them in order, and in one pipeline.
            pause = backoff(min(request.failures for request in retries))
            self._runtime.call_later(pause, lambda: self._send_again(retries))

    def _send_again(self, requests: list[Request]) -> None:
        now = self._runtime.now()
        for request in requests:
            if request.is_wanted(now):
                self.send(request)

    async def _look_up(self) -> None:
        while True:
            with self._runtime.mutex:
                if self._is_looking_up or not self._wants_lookup:
                    return
                self._is_looking_up = True
            cause = self._library.errors.ConnectionError("no primary is known for the key")
            try:
                await self._runtime.sleep(self._next_lookup - self._runtime.now())
                self._next_lookup = self._runtime.now() + LOOKUP_INTERVAL
                await self._topology.look_up()
            except Exception as error:
                cause = error
            finally:
                self._finish_lookup(cause)

    def _finish_lookup(self, cause: Exception) -> None:
        with self._runtime.mutex:
            self._wants_lookup = self._is_looking_up = False
            requests, self._unrouted = self._unrouted, []
        failures = []
        for request in requests:
            if address := self._topology.address_of(request.holder.key):
                self._lane(address, request).add(request)
            else:
                failures.append((request, cause))
        self._fail(failures)
