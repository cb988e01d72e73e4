"""Gets each request to a coordinator of a quorum, and moves to the next when one fails."""

import dataclasses
import functools
import math
from collections.abc import Awaitable, Callable, Sequence

from .._adapter.connection import Connection
from .._adapter.topology import CONFIGURED, Topology
from .._protocol.constants import ATTEMPT_TIMEOUT, MAX_BACKOFF, backoff
from .._protocol.info import state_of
from .._protocol.request import Request
from .._runtime.base import Runtime
from .transport import COORDINATOR, Transport
from .warnings import Warnings

MIN_RENEWAL_TIMEOUT = 0.1
# If less than this many seconds of a timeout remain, it expires without another timer.
TIMER_SLACK = 0.01


class Coordinators:
    """The transport for a quorum. It offers the same methods to leases as `Transport`."""

    def __init__(
        self,
        runtime: Runtime,
        topologies: Sequence[Topology],
        warnings: Warnings,
        on_use: Callable[[], None],
    ) -> None:
        self.count = len(topologies)
        self.current = 0
        self._runtime = runtime
        self._library = topologies[0].library
        self._topologies = topologies
        self._transports = [
            Transport(runtime, each, COORDINATOR, warnings, on_use) for each in topologies
        ]
        # When each coordinator last answered.
        self._answered = [-math.inf] * self.count

    @property
    def has_connections(self) -> bool:
        return any(transport.has_connections for transport in self._transports)

    def send(self, request: Request) -> None:
        timeout = None
        if request.lease_ms:
            # A renewal times out early, to leave time for a retry through another coordinator.
            timeout = min(max(request.lease_ms / 4000, MIN_RENEWAL_TIMEOUT), ATTEMPT_TIMEOUT)
        elif request.patience and request.failures < self.count - 1:
            timeout = min(request.patience / self.count, ATTEMPT_TIMEOUT)
        self.send_to(self.current, request, timeout)

    def send_to(self, index: int, request: Request, timeout: float | None = None) -> None:
        with self._runtime.mutex:
            now = self._runtime.now()
            if not request.is_wanted(now):
                return
            request.sent = now
        is_over = False
        limits: list[Callable[[], None]] = []

        def settle(reply: object) -> None:
            nonlocal is_over
            # The reply and the timeout race each other.
            with self._runtime.mutex:
                if not is_over:
                    is_over = True
                    attempt.cancel()
                    for cancel in limits:
                        cancel()
                    request.sent = attempt.sent
                    self._settle(index, request, reply)

        def expire(seconds: float) -> None:
            # If the attempt is still waiting for a connection, count from the coordinator's last
            # answer. A coordinator that answers other requests is busy, not dead.
            left = (attempt.sent or self._answered[index]) + seconds - self._runtime.now()
            if left > TIMER_SLACK and not is_over:
                limits.append(self._runtime.time_limit(left, lambda: expire(seconds)))
            else:
                settle(self.silence(index))

        attempt = dataclasses.replace(
            request, is_single=True, sent=0.0, on_reply=lambda done: settle(done.reply)
        )
        if timeout is not None:
            limits.append(self._runtime.time_limit(timeout, functools.partial(expire, timeout)))
        self._transports[index].send(attempt)

    async def send_as_caller(
        self, request: Request, until: float, pause: Callable[[float], Awaitable[None]]
    ) -> None:
        self.send(request)
        await self.drain_if_starved()

    async def drain_if_starved(self) -> None:
        # Begin with the current coordinator, because a failed request moves on to the next ones.
        first = self.current
        for transport in self._transports[first:] + self._transports[:first]:
            await transport.drain_if_starved()

    async def connect(self, index: int) -> Connection:
        return await self._topologies[index].connect(CONFIGURED)

    async def close_idle(self, seconds: float = 0.0) -> None:
        for transport in self._transports:
            await transport.close_idle(seconds)

    def move_on(self, failed: int) -> None:
        with self._runtime.mutex:
            if self.current == failed:
                self.current = (failed + 1) % self.count

    def is_final(self, request: Request) -> bool:
        """Whether the request has a reply that another attempt would not change."""
        reply = request.reply
        is_transient = isinstance(reply, Exception) and self._library.is_transient(reply)
        return request.has_reply and not is_transient

    def retry_pause(self, failures: int, longest: float = MAX_BACKOFF) -> float:
        rounds, rest = divmod(failures, self.count)
        return 0.0 if rest else backoff(rounds, longest)

    def timeout(self, doing: str, last: Exception | None) -> Exception:
        # Prefer the text of the last timeout, which is about the coordinator that failed and not
        # the current one.
        if not last:
            return self._topologies[self.current].timeout(doing)
        error = self._library.timeout(f"timeout {doing}: {last}")
        error.__cause__ = last
        return error

    def silence(self, index: int) -> Exception:
        """The error of an attempt that a coordinator has not answered in time."""
        return self._topologies[index].timeout("waiting for a coordinator")

    def _settle(self, index: int, request: Request, reply: object) -> None:
        if (
            request.command[0] == "LOCK.QINFO"
            and isinstance(reply, list)
            and state_of(reply) == "unknown"
        ):
            reply = self._library.error_reply("NOQUORUM too few nodes answered")
        if not isinstance(reply, Exception) or not self._library.is_transient(reply):
            self._answered[index] = self._runtime.now()
            request.finish(reply)
            return
        self.move_on(index)
        # No timer fires at the exit, so each coordinator then gets one attempt, without a pause.
        is_exiting = self._runtime.is_exiting()
        if request.is_single or (is_exiting and request.failures + 1 >= self.count):
            request.finish(reply)
            return
        request.note_failure(reply, self._library.is_timeout(reply))
        if is_exiting:
            self.send(request)
        else:
            self._runtime.call_later(self.retry_pause(request.failures), lambda: self.send(request))
