"""The leases that a thread or task may enter again, through any re-entrant lock object."""

import weakref
from contextvars import ContextVar

from .._errors import LockError
from .._lease.inspection import is_visible
from .._lease.lease import Lease
from .._protocol.commands import Command
from .._protocol.settings import Settings
from .._transport.session import Session

# Keyed by session, key and mode. The values are weak, so that a lock expires once nobody can
# release it.
Leases = weakref.WeakValueDictionary[tuple[Session, bytes, Command], Lease]

# This is a context variable, not a thread-local, because web frameworks serve unrelated requests on
# one thread.
_leases: ContextVar[tuple[object, Leases] | None] = ContextVar("redis_lock_leases", default=None)


def _leases_of(runner: object) -> Leases:
    # A child task inherits the variable, but must not re-enter its parent's locks.
    entry = _leases.get()
    return entry[1] if entry and entry[0] is runner else Leases()


def remember(runner: object, lease: Lease, settings: Settings) -> None:
    # Copy the table, because other contexts that were copied from the same parent share it.
    leases = Leases(_leases_of(runner))
    leases[lease.session, lease.holder.key, settings.mode] = lease
    _leases.set((runner, leases))


async def find(runner: object, session: Session, settings: Settings) -> Lease | None:
    """Returns the caller's lease for this key, if it has the same mode or is exclusive.

    The lease may have been lost. Raises `LockError` if it has fewer permits than `settings` asks
    for.
    """
    leases, key = _leases_of(runner), session.encode(settings.key)
    for mode in {settings.mode, ()}:
        lease = leases.get((session, key, mode))
        if not lease or not lease.holds:
            continue
        # A client may add a prefix for each tenant, so the same name can lead to a different lock
        # now.
        if not session.may_change_keys or not lease.is_held or await is_visible(lease):
            if mode and settings.permits > lease.permits:
                lease.check()
                raise LockError(
                    f"{settings.key!r} cannot be re-entered with {settings.permits} permits: this"
                    f" thread or task holds {lease.permits}, so ask for all in the outermost lock"
                )
            return lease
    return None
