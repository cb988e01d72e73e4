"""The leases that a thread or task may enter again, through any re-entrant lock object."""

import weakref
from contextvars import ContextVar

from .._errors import LockError
from .._lease.inspection import is_visible
from .._lease.lease import Lease
from .._protocol.commands import Command
from .._protocol.settings import Settings
from .._transport.session import Session

# By session, key and mode. Weak, so that a lock which nobody can release any more expires.
Leases = weakref.WeakValueDictionary[tuple[Session, bytes, Command], Lease]

# Not thread-local: web frameworks serve unrelated requests on one thread, each in its own context.
_leases: ContextVar[tuple[object, Leases] | None] = ContextVar("redis_lock_leases", default=None)


def _leases_of(runner: object) -> Leases:
    # A child task inherits the variable, but runs beside its parent.
    entry = _leases.get()
    return entry[1] if entry and entry[0] is runner else Leases()


def remember(runner: object, lease: Lease, settings: Settings) -> None:
    # A new table, since the contexts that were copied from one parent share the old one.
    leases = Leases(_leases_of(runner))
    leases[lease.session, lease.holder.key, settings.mode] = lease
    _leases.set((runner, leases))


async def find(runner: object, session: Session, settings: Settings) -> Lease | None:
    """The caller's lease of the same mode, or its exclusive one. It may have been lost."""
    leases, key = _leases_of(runner), session.encode(settings.key)
    for mode in {settings.mode, ()}:
        lease = leases.get((session, key, mode))
        if not lease or not lease.holds:
            continue
        # Under another tenant's prefix, the same name is another lock.
        if not session.may_change_keys or not lease.is_held or await is_visible(lease):
            if mode and settings.permits > lease.permits:
                lease.check()
                raise LockError(
                    f"{settings.key!r} cannot be re-entered with {settings.permits} permits: this"
                    f" thread or task holds {lease.permits}, so ask for all in the outermost lock"
                )
            return lease
    return None
