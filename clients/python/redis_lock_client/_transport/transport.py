"""Gets each request to the primary that has its key: routing, retries and lookups."""

import contextlib
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Mapping

from .._adapter.borrowed import BorrowedClient
from .._adapter.topology import Address, Topology
from .._protocol.commands import is_simple
from .._protocol.constants import (
    CONNECTIONS,
    LOOKUP_INTERVAL,
    MAX_BACKOFF,
    QUORUM_CONNECTIONS,
    QUORUM_RESERVE,
    backoff,
)
from .._protocol.request import Priority, Request
from .._runtime.base import Runtime
from .lane import Bounds, Idle, Lane, Outcomes
from .warnings import Warnings

# This limit is needed because cluster nodes that disagree about a slot would redirect a request for
# ever.
MAX_REDIRECTIONS = 5


# The name and the bounds of the lane for each priority.
Plan = Mapping[Priority, tuple[str, Bounds]]


def _plan(total: int, renewals: int, pipelines: bool) -> Plan:
    """Splits `total` connections into a lane for renewals and one for other requests.

    A single connection is shared by both.
    """
    others = "others", Bounds(max(total - renewals, 1), pipelines)
    kept = ("renewals", Bounds(renewals, pipelines)) if total > 1 else others
    return dict.fromkeys(Priority, others) | {Priority.RENEWAL: kept}


SERVER = _plan(CONNECTIONS, renewals=1, pipelines=True)
# A quorum's commands block their connection, so nothing is pipelined. A probe blocks until the
# slowest node has answered, so probes have their own lane.
COORDINATOR: Plan = dict.fromkeys(
    Priority, ("requests", Bounds(QUORUM_CONNECTIONS, reserve=QUORUM_RESERVE))
) | {Priority.PROBE: ("probes", Bounds(1))}


class Transport:
    def __init__(
        self,
        runtime: Runtime,
        topology: Topology,
        plan: Plan,
        warnings: Warnings,
        on_use: Callable[[], None],
    ) -> None:
        self._runtime = runtime
        self._topology = topology
        self._library = topology.library
        self._plan = plan
        self._warnings = warnings
        self._on_use = on_use
        # Keyed by server, source of connections and lane name. The values are weak, so that a lane
        # for an application's pool lasts only while it has work: there may be a new pool for each
        # call.
        self._lanes: weakref.WeakValueDictionary[Hashable, Lane] = weakref.WeakValueDictionary()
        self._own_lanes: list[Lane] = []
        # A cache of the lanes for clients that are not borrowed, by server and priority.
        self._usual_lanes: dict[tuple[Address | None, Priority], Lane] = {}
        # The lanes of a server share their idle connections, so that a renewal can take any of
        # them. Opening a new one takes many turns of a busy event loop.
        self._idle: dict[Hashable, Idle] = {}
        self._unrouted: list[Request] = []
        self._wants_lookup = False
        self._is_looking_up = False
        self._next_lookup = 0.0

    @property
    def has_connections(self) -> bool:
        return any(lane.has_connections for lane in self._own_lanes)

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
        """Sends a request on behalf of a caller that waits for the reply.

        If the client must be used on the caller's thread, all attempts are made here, and no retry
        starts after `until`. A retry in the background could have a different prefix, and lock the
        wrong key.
        """
        borrowed: BorrowedClient | None = request.holder.borrowed
        if not borrowed or not borrowed.needs_callers_thread:
            address = None if borrowed else self._topology.address_of(request.holder.key)
            lane = self._usual_lanes.get((address, request.priority))
            if not lane or not is_simple(request.command) or not lane.send_directly(request, until):
                self.send(request)
            # If no worker can start, drain even when the reply has arrived, because other requests
            # may be waiting for its connection.
            if not request.has_reply or self._runtime.is_starved():
                await self.drain_if_starved()
            return
        self._on_use()
        while not request.sent or self._runtime.now() < until:
            request.sent = self._runtime.now()
            try:
                reply = await borrowed.execute(request)
            except BaseException as error:
                if not isinstance(error, Exception) or not self._library.is_transient(error):
                    if request.is_single:
                        request.finish(InterruptedError("interrupted"))
                    elif request.priority is Priority.RELEASE:
                        # Resend the release in the background, so that a signal does not leave the
                        # lock held. Nobody reads that reply.
                        self.send(request)
                    raise
                reply = error
            else:
                self._topology.note_contact()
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
            retry_at = min(self._runtime.now() + backoff(request.failures), until)
            await pause(retry_at - self._runtime.now())
            while (left := retry_at - self._runtime.now()) > 0:
                await pause(left)

    async def send_cleanup(self, request: Request) -> None:
        """Like `send`, but also works where no thread can start, as in an `atexit` handler."""
        borrowed: BorrowedClient | None = request.holder.borrowed
        if borrowed and not borrowed.is_thread_safe:
            # Send from this thread, because no other can find out the client's database. If this
            # fails, the place in the queue expires after `keep`.
            with contextlib.suppress(Exception):
                await self.send_as_caller(request, 0.0, self._runtime.sleep)
        else:
            self.send(request)
            await self.drain_if_starved()

    async def drain_if_starved(self) -> None:
        while self._runtime.is_starved():
            await self._look_up()
            with self._runtime.mutex:
                lanes = list(self._lanes.values())
            for lane in lanes:
                await lane.drain()
            # At the exit, no worker would send a request that was redirected to another lane.
            if not self._runtime.is_exiting() or not any(
                lane.has_requests for lane in list(self._lanes.values())
            ):
                return

    def retry_pause(self, failures: int, longest: float = MAX_BACKOFF) -> float:
        return backoff(failures, longest)

    def timeout(self, doing: str, last: Exception | None) -> Exception:
        return self._topology.timeout(doing, last)

    def request_lookup(self) -> None:
        self._wants_lookup = True
        if not self._is_looking_up:
            self._runtime.start(self._look_up)

    async def close_idle(self, seconds: float = 0.0) -> None:
        """Closes the connections that have been idle for at least `seconds`."""
        lanes = self._own_lanes.copy()
        for lane in lanes:
            await lane.close_idle(seconds)
        if not self.has_connections:
            # Without an open connection a failover would go unnoticed, so the known addresses are
            # no longer trusted.
            for lane in lanes:
                self._topology.suspect(lane.address, None)

    def _lane(self, address: Address, request: Request) -> Lane:
        if request.holder.borrowed:
            return self._find_lane(address, request)
        key = address, request.priority
        return self._usual_lanes.get(key) or self._usual_lanes.setdefault(
            key, self._find_lane(address, request)
        )

    def _find_lane(self, address: Address, request: Request) -> Lane:
        borrowed: BorrowedClient | None = request.holder.borrowed
        source: Hashable = None
        plan, is_own = self._plan, not borrowed or not borrowed.is_thread_safe
        if borrowed:
            source = "spare" if is_own else borrowed.source
            total = CONNECTIONS if is_own else borrowed.share
            plan = _plan(total, total - min(total // 2, CONNECTIONS - 1), pipelines=False)
        name, bounds = plan[request.priority]
        with self._runtime.mutex:
            if lane := self._lanes.get((address, source, name)):
                return lane
            idle: Idle = deque(maxlen=0)
            if is_own:
                idle = self._idle.setdefault((address, source), deque())
            lane = Lane(
                self._runtime, self._topology, address, bounds, idle, self._warnings, self._settle
            )
            if is_own:
                self._own_lanes.append(lane)
            self._lanes[address, source, name] = lane
            return lane

    def _settle(self, address: Address, outcomes: Outcomes) -> None:
        self._on_use()
        failures = []
        for request, reply in outcomes:
            if not isinstance(reply, Exception):
                self._topology.note_contact()
                self._finish(request, reply)
            elif target := self._topology.redirect(reply, address):
                self._redirect(request, reply, target)
            else:
                # `InterruptedError` means that our own task was cancelled. That is no reason to
                # look up the primary, and the loop may be shutting down.
                if self._library.is_transient(reply) and not isinstance(reply, InterruptedError):
                    self._topology.suspect(address, reply)
                    self.request_lookup()
                failures.append((request, reply))
        self._fail(failures)

    def _finish(self, request: Request, reply: object) -> None:
        with self._runtime.mutex:
            request.finish(reply)

    def _redirect(self, request: Request, error: Exception, target: Address) -> None:
        request.redirections += 1
        if request.redirections > MAX_REDIRECTIONS:
            self._fail([(request, self._library.error_reply(f"TRYAGAIN redirected to {error}"))])
            return
        request.needs_asking = not self._library.is_move(error)
        self._lane(target, request).add(request)

    def _fail(self, failures: list[tuple[Request, Exception]]) -> None:
        retries = []
        for request, error in failures:
            may_pass = request.priority is Priority.RENEWAL or self._library.is_transient(error)
            # A retry needs a timer, which would never fire at the exit.
            if may_pass and not request.is_single and not self._runtime.is_exiting():
                request.note_failure(error, self._library.is_timeout(error))
                retries.append(request)
            else:
                self._finish(request, error)
        if retries:
            # All failed requests share one back-off, which keeps them in order and in one pipeline.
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
                is_under_way = self._is_looking_up and not self._runtime.is_exiting()
                if is_under_way or not self._wants_lookup:
                    return
                self._is_looking_up = True
            cause = self._library.unreachable("no primary is known for the key")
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
