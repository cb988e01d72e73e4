"""The package's exceptions and its logger.

Pickled exceptions contain this module's name, so the module must not be renamed.
"""

import logging

logger = logging.getLogger("redis_lock_client")


class LockError(Exception):
    """The base class of this package's errors.

    An unreachable server raises the errors of redis-py instead.
    """


class LockBusy(LockError):
    """The lock was not granted within `wait`."""


class LockLost(LockError):
    """The lock ended before its release, so another holder may have worked at the same time."""


class LockClosed(LockError):
    """The lock cannot be acquired, because its client was passed to `close` or `aclose`."""


class Deadlock(LockError):
    """The owner would wait for itself, directly or through other owners."""


class TimedDeadlock(Deadlock, LockBusy):
    """A deadlock of a caller that set `wait`.

    It is also a `LockBusy`, because such a caller expects that error.
    """


class QueueFull(LockError):
    """The lock's queue already has as many waiters as the server allows."""
