"""The interface that hides the differences between threads and asyncio.

The package is written once, as coroutines. With asyncio they are suspended while they wait. With
threads the runtime blocks instead, so that they run to their end without being suspended.
"""

import contextlib
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Hashable
from contextvars import Context
from typing import Any, ClassVar, Protocol

Job = Callable[[], Coroutine[Any, Any, None]]

# A time limit is split into this many steps, and each step gives a busy event loop at least one
# turn. An exchange on an open connection takes about three turns, and opening a connection can take
# dozens.
EXCHANGE_STEPS = 8
CONNECT_STEPS = 40
# A time limit ends with these short steps, so that a reply which arrived during a long step is
# still read.
LAST_STEPS = (0.004, 0.004, 0.004)


class Event(Protocol):
    """An event that resets itself. Each `set` wakes one `wait`, even one that begins later."""

    def set(self) -> None: ...

    async def wait(self, seconds: float) -> None: ...


class Guarded:
    """An object with a mutex that a finalizer can take while the interpreter exits.

    Python stops daemon threads before it runs the last finalizers, and a stopped thread never
    releases its mutex. The one thread that is left therefore gets a fresh mutex.
    """

    def __init__(self, mutex: threading.RLock | None = None) -> None:
        self._mutex = mutex or threading.RLock()
        self._mutex_at_exit = threading.RLock()

    @property
    def mutex(self) -> threading.RLock:
        return self._mutex_at_exit if sys.is_finalizing() else self._mutex


class Runtime(Guarded, ABC):
    """Its `mutex` guards the state of everything that uses this runtime, and is never held while
    waiting for I/O.
    """

    is_async: ClassVar[bool]

    @staticmethod
    @abstractmethod
    def domain() -> Hashable:
        """Returns a key that is equal for the callers in a process that can share a runtime."""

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
        """Whether the current code may block until the server replies.

        This is false in a signal handler or finalizer that has interrupted work which the reply
        depends on.
        """

    def is_exiting(self) -> bool:
        """Whether the interpreter has stopped all workers and timers, so that nothing may wait for
        one.
        """
        return False

    def is_background(self) -> bool:
        """Whether this is one of the package's threads, on which waiting is not allowed now."""
        return False

    def allow_job_to_wait(self) -> None:  # noqa: B027
        """Lets the application's code on this worker wait for locks, until the current job ends."""

    def refuse_waiting(self) -> contextlib.AbstractContextManager[None]:
        """Makes `can_wait` false on this thread, during a step that all requests depend on."""
        return contextlib.nullcontext()

    def allow_waiting(self) -> contextlib.AbstractContextManager[None]:
        """Makes waiting legal on this thread while a job calls the application, such as a log
        handler.
        """
        return contextlib.nullcontext()

    @abstractmethod
    def defer(self, job: Job) -> bool:
        """Starts a job without taking the mutex, for a caller that cannot wait.

        Returns False if the job could not be started.
        """

    @abstractmethod
    def event(self) -> Event: ...

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(seconds)

    @abstractmethod
    def start(self, job: Job) -> None:
        """Runs a job in the background, unless the same job is already queued."""

    @abstractmethod
    def call_later(self, seconds: float, function: Callable[[], object]) -> None:
        """Calls `function` after `seconds`. The function must not block."""

    @abstractmethod
    def call_from_any_thread(self, function: Callable[[], object]) -> None:
        """Calls `function` at once if this thread may, or else on the event loop.

        It must not block.
        """

    def time_limit(
        self, seconds: float, on_expiry: Callable[[], None], steps: int = EXCHANGE_STEPS
    ) -> Callable[[], None]:
        """Calls `on_expiry` after `seconds`, and returns a function that cancels the timer.

        The time is counted in steps, so a pause of the process uses up only one step.
        """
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
        """Registers a job to run when the event loop shuts down."""

    @abstractmethod
    def is_starved(self) -> bool:
        """Whether no background job can start, so that callers have to do their own I/O."""

    @abstractmethod
    async def result(self, call: Any) -> Any:
        """Returns the result of a call into the Redis library, after awaiting it under asyncio."""

    @abstractmethod
    async def attempt[T](self, work: Coroutine[Any, Any, T], seconds: float, steps: int) -> T:
        """Runs a job's I/O under a `time_limit`, and raises `TimeoutError` if that expires."""

    @abstractmethod
    async def in_context[T](self, context: Context, work: Coroutine[Any, Any, T]) -> T: ...
