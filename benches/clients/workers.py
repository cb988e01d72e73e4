"""Processes that acquire locks with real libraries, and the proxy that delays their connections.

A worker reads a line for each round, with tabs between the fields:

    LIBRARY PORTS KEY CLIENTS HOLD END DEADLINE

Each of its clients acquires KEY, sleeps for HOLD and releases, at least once and until END. A `#`
in KEY stands for the client's number, which gives each a key of its own. If a library gives up
waiting, it is called again. Any other error stops that client, and so does the loss of a lock of
ours. When all clients have stopped, or at DEADLINE, the worker prints a line of JSON:

    {"times": [[asked, granted, releasing, asked, ...], ...], "failures": 0}

Times are microseconds of CLOCK_MONOTONIC. A JVM adds "jit_ms", the time that it spent compiling.
"""

import contextlib
import dataclasses
import json
import select
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import Any

from clients.languages import RUST_PROGRAMS, Language, build_rust, built
from scale import SMOKE, sized
from testkit import TIMEOUT_S

# How long after its deadline a worker may print.
REPORT_S = sized(15, TIMEOUT_S)


class LibraryError(Exception):
    """A round has no figures."""


class ProcessError(LibraryError):
    """A process exited or hangs."""


def now() -> int:
    return time.monotonic_ns() // 1000


def after(seconds: float) -> int:
    return now() + round(seconds * 1e6)


def seconds_until(moment: float) -> float:
    return max(0, moment - now()) / 1e6


@dataclasses.dataclass
class Order:
    """The line that starts a round."""

    library: str
    ports: str
    key: str
    clients: int
    hold: int
    end: int
    deadline: int


class Child(subprocess.Popen[bytes]):
    def __init__(self, command: Sequence[object]) -> None:
        super().__init__(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def send(self, order: Order) -> None:
        assert self.stdin
        # `receive` reports a process that has exited.
        with contextlib.suppress(BrokenPipeError):
            self.stdin.write("\t".join(map(str, dataclasses.astuple(order))).encode() + b"\n")
            self.stdin.flush()

    def receive(self, deadline: int) -> Any:
        assert self.stdout
        if not select.select([self.stdout], [], [], seconds_until(deadline) + REPORT_S)[0]:
            raise ProcessError("a process hung")
        line = self.stdout.readline()
        if not line.endswith(b"\n"):
            raise ProcessError("a process exited")
        return json.loads(line)

    def close(self) -> None:
        self.kill()
        self.communicate()


class Pool:
    """Workers of one language."""

    def __init__(self, language: Language, size: int) -> None:
        built(language.build)
        program, *arguments = language.command
        self.language = language
        self._command = [program, *(language.crowded if size > 1 or SMOKE else ()), *arguments]
        self.workers = [Child(self._command) for _ in range(size)]
        # The libraries that these processes have warmed up.
        self.warm: set[str] = set()

    def restart(self) -> None:
        self.close()
        self.workers = [Child(self._command) for _ in self.workers]
        self.warm.clear()

    def close(self) -> None:
        for worker in self.workers:
            worker.close()


@contextlib.contextmanager
def delayed(port: int, delay_us: int) -> Iterator[int]:
    """A port that leads to `port`, with this delay each way."""
    if not delay_us:
        yield port
        return
    built(build_rust)
    with contextlib.closing(Child([RUST_PROGRAMS / "delay-proxy", port, delay_us])) as proxy:
        yield proxy.receive(now())
