"""Logs warnings from a background job, so that a slow log handler delays no renewal."""

import math

from .._errors import logger
from .._protocol.replies import describe
from .._runtime.base import Runtime

BEHIND = (
    "renewals are falling behind, locks may be lost: one waited %.1f s for a connection, with a"
    " ttl of %g s; hold fewer locks in this process, or raise their ttl"
)


class Warnings:
    def __init__(self, runtime: Runtime) -> None:
        # Whether the latest final request of an acquisition was refused because of the server's
        # quiet time.
        self.is_quiet = False
        self._runtime = runtime
        self._pending: list[tuple[str, tuple[object, ...]]] = []
        self._is_logging = False
        self._is_outage = False
        self._behind_until = -math.inf

    def begin_outage(self, cause: Exception) -> None:
        """Logs that the server is unreachable, once per outage however many callers wait."""
        with self._runtime.mutex:
            if not self._is_outage:
                self._is_outage = True
                self.add("cannot reach the server, still waiting: %s", describe(cause))

    def end_outage(self) -> None:
        self._is_outage = False

    def note_late_renewal(self, waited: float, ttl: float) -> None:
        """Logs that renewals fall behind.

        The warning is repeated only after a whole ttl without a late renewal.
        """
        now = self._runtime.now()
        if now > self._behind_until:
            self.add(BEHIND, waited, ttl)
        self._behind_until = now + ttl

    def add(self, message: str, *arguments: object) -> None:
        with self._runtime.mutex:
            self._pending.append((message, arguments))
            if not self._is_logging:
                self._runtime.start(self._log)

    async def _log(self) -> None:
        with self._runtime.mutex:
            if self._is_logging:
                return
            self._is_logging = True
        while True:
            with self._runtime.mutex:
                pending, self._pending = self._pending, []
                if not pending:
                    self._is_logging = False
                    return
            with self._runtime.allow_waiting():
                for message, arguments in pending:
                    logger.warning(message, *arguments)


class Backlog:
    """Detects that the renewals of one lane wait because there are too many of them.

    A silent server or a paused process stops the queue once, and afterwards it drains quickly. An
    overloaded queue moves slowly all the time. So the longest standstill is subtracted from each
    renewal's wait.
    """

    def __init__(self, warnings: Warnings) -> None:
        self._warnings = warnings
        self._last_sent = -math.inf
        # The start and end of the longest standstill that the latest renewal waited through.
        self._standstill = -math.inf, -math.inf

    def note_renewal(self, queued: float, sent: float, ttl: float) -> None:
        start, end = self._standstill
        start, latest_start = max(start, queued), max(self._last_sent, queued)
        if sent - latest_start > end - start:
            start, end = self._standstill = latest_start, sent
        self._last_sent = sent
        if sent - queued - (end - start) > ttl / 6:
            self._warnings.note_late_renewal(sent - queued, ttl)
