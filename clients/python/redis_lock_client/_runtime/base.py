"""What differs between threads and asyncio.

The package is written once, as coroutines. With asyncio they are suspended while they wait. With
threads the runtime blocks instead, so that they run to their end without being suspended.
"""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Hashable
from contextvars import Context
from typing import Any, ClassVar, Protocol, TypeVar

T = TypeVar("T")
Job = Callable[[], Coroutine[Any, Any, None]]

# How often a blocked read checks whether its reply is still wanted.
READ_TICK = 0.1


class Event(Protocol):
    """Wakes a waiter once, also if it is set before the wait begins."""

    def set(self) -> None: ...

    async def wait(self, seconds: float) -> None: ...


class Runtime(ABC):
    is_async: ClassVar[bool]

    def __init__(self) -> None:
        # Guards the state of all parts that use this runtime. Never held during I/O.
        self.mutex = threading.RLock()

    @staticmethod
    @abstractmethod
    def domain() -> Hashable:
        """Equal for those callers in a process that can share a runtime."""

    @staticmethod
    @abstractmethod
    def caller() -> object:
        """The current thread or task."""

    def now(self) -> float:
        """The monotonic clock, in seconds. No other layer reads a clock itself."""
        return time.monotonic()

    @abstractmethod
    def event(self) -> Event: ...

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(seconds)

    @abstractmethod
    def start(self, job: Job) -> None:
        """Runs a job in the background, unless the same job is about to start already."""

    @abstractmethod
    def call_later(self, seconds: float, function: Callable[[], None]) -> None:
        """Calls a function that does not block."""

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
    async def attempt(self, work: Coroutine[Any, Any, T]) -> T:
        """Limits a job's I/O to the attempt timeout."""

    @abstractmethod
    async def in_context(self, context: Context, work: Coroutine[Any, Any, T]) -> T: ...

    @abstractmethod
    async def connect(self, connection: Any) -> None: ...

    @abstractmethod
    async def disconnect(self, connection: Any) -> None: ...

    @abstractmethod
    async def poll(self, connection: Any, seconds: float) -> Any:
        """The next message of a subscribed connection, or None if none arrives in time."""

    @abstractmethod
    async def read_while(self, connection: Any, is_wanted: Callable[[], bool]) -> Any:
        """The next reply. Raises `TimeoutError` once it is no longer wanted."""
