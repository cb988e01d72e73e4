"""What `inspect` returns. Pickles name this module, so it cannot move."""

from dataclasses import dataclass

from ._protocol.commands import Name


@dataclass(frozen=True)
class Grant:
    """One owner's hold of a lock."""

    key: Name
    owner: str
    # None for a lock of other software, and for a share over a quorum.
    token: int | None
    # Seconds left, or None if the lock never expires.
    ttl: float | None
    # How often the owner has acquired the lock, by the server's count.
    holds: int = 1


@dataclass(frozen=True)
class LockInfo:
    """A lock as the server saw it."""

    locked: bool
    shared: bool
    # Seconds until the lock is free, or None if it is free or never expires.
    ttl: float | None
    waiters: int
    # At most 100.
    grants: tuple[Grant, ...]
