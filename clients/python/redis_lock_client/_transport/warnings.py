"""Logs from a job of its own, so that a slow handler delays no renewal."""

from .._errors import logger
from .._runtime.base import Runtime


class Warnings:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._pending: list[tuple[str, tuple[object, ...]]] = []
        self._is_logging = False
        self._is_outage = False

    def begin_outage(self, key: str, cause: Exception) -> None:
        """Logs once for all waiters."""
        with self._runtime.mutex:
            if not self._is_outage:
                self._is_outage = True
                self.add("cannot reach the server, still waiting for lock %s: %r", key, cause)

    def end_outage(self) -> None:
        self._is_outage = False

    def add(self, message: str, *arguments: object) -> None:
        with self._runtime.mutex:
            self._pending.append((message, arguments))
            if not self._is_logging:
                self._is_logging = True
                self._runtime.start(self._log)

    async def _log(self) -> None:
        while True:
            with self._runtime.mutex:
                pending, self._pending = self._pending, []
                if not pending:
                    self._is_logging = False
                    return
            for message, arguments in pending:
                logger.warning(message, *arguments)
