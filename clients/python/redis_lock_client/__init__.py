"""Distributed locks for Redis and Valkey servers that have the redis-lock module."""

from ._asyncio import AsyncLock, aclose
from ._coordinators import Quorum
from ._database import follow_select
from ._errors import Deadlock, LockBusy, LockClosed, LockError, LockLost, QueueFull
from ._info import Grant, LockInfo
from ._threads import Lock, close

__all__ = [
    "AsyncLock",
    "Deadlock",
    "Grant",
    "Lock",
    "LockBusy",
    "LockClosed",
    "LockError",
    "LockInfo",
    "LockLost",
    "QueueFull",
    "Quorum",
    "aclose",
    "close",
]

follow_select()
