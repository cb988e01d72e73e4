"""The results of `inspect`.

Pickled results contain this module's name, so the module must not be renamed.
"""

from dataclasses import dataclass

from ._protocol.commands import Name


@dataclass(frozen=True)
class Grant:
    """One owner's hold of a lock."""

    key: Name
    owner: str
    # The fencing token. It is None if other software wrote the key, and for a shared lock on a
    # quorum.
    token: int | None
    # Seconds left, or None if the lock never expires.
    ttl: float | None
    # How many times the owner has acquired the lock without releasing it, as the server counts.
    holds: int = 1
    # How many permits of a semaphore the owner has. It is 1 for any other lock.
    permits: int = 1


@dataclass(frozen=True)
class LockInfo:
    """A lock as the server saw it."""

    locked: bool
    shared: bool
    # Seconds until the lock is free, or None if it is free or never expires.
    ttl: float | None
    waiters: int
    # One grant for each holder. The server lists at most 100.
    grants: tuple[Grant, ...]
