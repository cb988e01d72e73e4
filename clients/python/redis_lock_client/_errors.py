"""The package's exceptions and its logger. Pickles name this module, so it cannot move."""

import logging

logger = logging.getLogger("redis_lock_client")


class LockError(Exception):
    """A lock was not granted, or not kept. A server out of reach raises the errors of redis-py."""


class LockBusy(LockError):
    """The lock was not granted within the time that the caller would wait."""


class LockLost(LockError):
    """The lock was not held to the end, so somebody else may have worked at the same time."""


class LockClosed(LockError):
    """The client was passed to `close` or `aclose`."""


class Deadlock(LockError):
    """The owner would wait for itself, directly or through other owners."""


class TimedDeadlock(Deadlock, LockBusy):
    """The deadlock of a caller with a time limit, which expects `LockBusy`."""


class QueueFull(LockError):
    """As many requests wait already as the server allows."""
