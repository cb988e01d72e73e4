"""A server process of any kind, with a folder and a log of its own."""

import contextlib
import fcntl
import os
import random
import re
import socket
import subprocess
import tempfile
import threading
import warnings
import weakref
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import ClassVar

from .waits import wait_until

# The test kits in other languages begin at 12000. The bus ports lie above this range, and below
# those that the kernel hands out.
PORTS = range(7100, 12_000)
BUS_OFFSET = 10_000

# The first lines of a crash report, or the module's line for a panic that it caught.
FAULT = re.compile(r"BUG REPORT START.*(?:\n.*){0,20}|a bug, the command is given up.*")


def free_port() -> int:
    """An unused port, whose cluster bus port is unused too.

    All of a user's threads and processes take ports in turn. So a port stays with its server while
    that starts or is down, until the whole range has been used.
    """
    for _ in PORTS:
        port = _next_port()
        if _is_free(port) and _is_free(port + BUS_OFFSET):
            return port
    raise RuntimeError("no port is free")


def _next_port() -> int:
    path = Path(tempfile.gettempdir()) / f"redis-lock-ports-{os.getuid()}"
    counter = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        fcntl.flock(counter, fcntl.LOCK_EX)
        # A random start keeps runs with different temporary folders apart.
        last = int.from_bytes(os.read(counter, 2) or random.SystemRandom().randbytes(2), "big")
        turn = (last + 1) % len(PORTS)
        os.pwrite(counter, turn.to_bytes(2, "big"), 0)
        return PORTS[turn]
    finally:
        # Closing alone would leave the lock with a child that another thread has just forked.
        fcntl.flock(counter, fcntl.LOCK_UN)
        os.close(counter)


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        # With this option, a copy of the probe in a forked child does not keep a server out.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


class Process(subprocess.Popen[bytes]):
    """Runs a command in `home`, and appends its output to the file `log` there."""

    _all: ClassVar[weakref.WeakSet[Process]] = weakref.WeakSet()
    _all_lock = threading.Lock()

    def __init__(
        self, command: Iterable[object], home: Path, environment: Mapping[str, str] | None = None
    ) -> None:
        self._log = home / "log"
        self._is_stopped = False
        with self._log.open("ab") as log:
            super().__init__(
                list(map(str, command)),
                cwd=home,
                env={**os.environ, **(environment or {})},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        with self._all_lock:
            self._all.add(self)

    @classmethod
    def started_under(cls, folder: Path) -> list[Process]:
        with cls._all_lock:
            return [process for process in cls._all if process._log.is_relative_to(folder)]

    def has_died(self) -> bool:
        """Whether a signal has ended the process, other than that of `stop`."""
        return not self._is_stopped and (self.poll() or 0) < 0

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
        """Kills the process, and warns if its log shows a crash or a panic."""
        if self.has_died():
            warnings.warn(f"the server ended with {self.returncode} during the test", stacklevel=1)
        else:
            self._is_stopped = True
        self.kill()
        self.wait()
        with contextlib.suppress(FileNotFoundError):
            for fault in FAULT.findall(self.log()):
                # pytest shows a warning even if the test that caused it has passed.
                warnings.warn(f"in {self._log}: {fault}", stacklevel=1)
