"""Logs from a job of its own, so that a slow handler delays no renewal."""

from ._errors import logger
from ._runtime import Runtime


class Warnings:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._pending: list[tuple[str, tuple[object, ...]]] = []
        self._is_logging = False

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
