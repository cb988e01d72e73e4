"""What differs between threads and asyncio.

The package is written once, as coroutines. With asyncio they are suspended while they wait. With
threads the runtime blocks instead, so that they run to their end without being suspended.
"""

import contextlib
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Hashable
from contextvars import Context
from typing import Any, ClassVar, Protocol, TypeVar

T = TypeVar("T")
Job = Callable[[], Coroutine[Any, Any, None]]

# A time limit is counted in steps, and each step gives a busy event loop at least one turn.
# An exchange on an open connection takes about three turns, and opening one can take dozens.
EXCHANGE_STEPS = 8
CONNECT_STEPS = 40
# The last steps are short. They let a reply that came during a long step be read.
LAST_STEPS = (0.004, 0.004, 0.004)


class Event(Protocol):
    """Wakes a waiter once, also if it is set before the wait begins."""

    def set(self) -> None: ...

    async def wait(self, seconds: float) -> None: ...


class Runtime(ABC):
    is_async: ClassVar[bool]

    # Guards the state of all parts that use this runtime. Never held during I/O.
    mutex: "threading.RLock"

    @staticmethod
    @abstractmethod
    def recover() -> None:
        """Undoes what an exception from a signal handler has left locked on this thread."""

    @staticmethod
    @abstractmethod
    def domain() -> Hashable:
        """Equal for those callers in a process that can share a runtime."""

    @staticmethod
    @abstractmethod
    def runner() -> object:
        """The current thread or task."""

    @staticmethod
    def now() -> float:
        """The monotonic clock, in seconds. No other layer reads a clock itself."""
        return time.monotonic()

    @abstractmethod
    def can_wait(self) -> bool:
        """False in a signal handler or finalizer that holds up the work it would wait for."""

    async def reclaim_mutex(self) -> None:  # noqa: B027
        """Frees a mutex that a signal handler's exception left locked, where `recover` cannot."""

    def is_background(self) -> bool:
        """Whether this is one of the package's threads, and not lent to the application."""
        return False

    def allow_job_to_wait(self) -> None:  # noqa: B027
        """Lends a worker to the application's code, which may use locks until the job ends."""

    def refuse_waiting(self) -> contextlib.AbstractContextManager[None]:
        """For a step that all requests of this runtime wait for."""
        return contextlib.nullcontext()

    def allow_waiting(self) -> contextlib.AbstractContextManager[None]:
        """For a job's call into the application, such as a log handler, which may use locks."""
        return contextlib.nullcontext()

    @abstractmethod
    def defer(self, job: Job) -> bool:
        """`start` for a caller that cannot wait: it takes no mutex. Returns False if it fails."""

    @abstractmethod
    def event(self) -> Event: ...

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(seconds)

    @abstractmethod
    def start(self, job: Job) -> None:
        """Runs a job in the background, unless the same job is about to start already."""

    @abstractmethod
    def call_later(self, seconds: float, function: Callable[[], object]) -> None:
        """Calls a function that does not block."""

    @abstractmethod
    def call_from_any_thread(self, function: Callable[[], object]) -> None:
        """Calls a function that does not block: at once if this thread may, or else soon."""

    def time_limit(
        self, seconds: float, on_expiry: Callable[[], None], steps: int = EXCHANGE_STEPS
    ) -> Callable[[], None]:
        """A timer that leaves out the time in which the process was blocked. Returns its cancel."""
        delays = [*LAST_STEPS, *[max(seconds - sum(LAST_STEPS), 0) / steps] * steps]
        pending = [on_expiry]

        def step() -> None:
            for expire in pending.copy():
                if delays:
                    self.call_later(delays.pop(), step)
                else:
                    expire()

        step()
        return pending.clear

    @abstractmethod
    def at_shutdown(self, job: Job) -> None:
        """Runs a job if the runtime ends before the process does."""

    @abstractmethod
    def is_starved(self) -> bool:
        """Whether jobs cannot start, so that callers have to do their own I/O."""

    @abstractmethod
    async def result(self, call: Any) -> Any:
        """The result of a call into the Redis library."""

    @abstractmethod
    async def attempt(self, work: Coroutine[Any, Any, T], seconds: float, steps: int) -> T:
        """Gives a job's I/O a `time_limit`, and raises `TimeoutError` at its end."""

    @abstractmethod
    async def in_context(self, context: Context, work: Coroutine[Any, Any, T]) -> T: ...
