"""A server process of any kind, with a folder and a log of its own."""

import os
import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from .waits import wait_until


def free_port() -> int:
    """An unused port, low enough to have a cluster bus port 10000 above it."""
    while True:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port: int = probe.getsockname()[1]
        if port < 55000:
            return port


class Process(subprocess.Popen[bytes]):
    """Runs a command in `home`, and appends its output to the file `log` there."""

    def __init__(
        self, command: Iterable[object], home: Path, environment: Mapping[str, str] | None = None
    ) -> None:
        self._log = home / "log"
        with self._log.open("ab") as log:
            super().__init__(
                list(map(str, command)),
                cwd=home,
                env={**os.environ, **(environment or {})},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait_until_ready(self, is_ready: Callable[[], object]) -> None:
        """Raises an error with the log if the process exits first. No failure leaves it running."""
        try:
            wait_until("the server is ready", lambda: self.poll() is not None or is_ready())
        except BaseException:
            self.stop()
            raise
        if self.poll() is not None:
            raise RuntimeError(f"the server exited with status {self.returncode}:\n{self.log()}")

    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def stop(self) -> None:
        self.kill()
        self.wait()
