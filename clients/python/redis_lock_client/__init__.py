"""Distributed locks for Redis and Valkey servers that have the redis-lock module."""

from ._asyncio import AsyncLock, aclose
from ._errors import Deadlock, LockBusy, LockClosed, LockError, LockLost, QueueFull
from ._threads import Lock, close

__all__ = [
    "AsyncLock",
    "Deadlock",
    "Lock",
    "LockBusy",
    "LockClosed",
    "LockError",
    "LockLost",
    "QueueFull",
    "aclose",
    "close",
]
