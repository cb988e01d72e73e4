"""The leases that a thread or task may enter again, through any re-entrant lock object."""

import asyncio
import weakref
from contextvars import ContextVar

from .._errors import Deadlock, LockError
from .._lease.inspection import is_visible
from .._lease.lease import Lease
from .._protocol.commands import Command
from .._protocol.settings import Settings
from .._runtime.tasks import AsyncioRuntime
from .._transport.session import Session

# Keyed by session, key and mode. The values are weak, so that a lock expires once nobody can
# release it.
Leases = weakref.WeakValueDictionary[tuple[Session, bytes, Command], Lease]

# This is a context variable, not a thread-local, because web frameworks serve unrelated requests on
# one thread.
_leases: ContextVar[tuple[object, Leases] | None] = ContextVar("redis_lock_leases", default=None)


class Ticket:
    """Stands for a reentrant hold in `lease.holds`, and knows the task that took it.

    A blocking lock belongs to its thread, on which an event loop can run many tasks.
    """

    def __init__(self) -> None:
        self.task = AsyncioRuntime.runner()


def _has_rival(lease: Lease) -> bool:
    """Whether another task is inside the lock, and does not await the caller."""
    tasks = {each.task for each in lease.holds.copy() if isinstance(each, Ticket)}
    rivals = {task for task in tasks if isinstance(task, asyncio.Task) and not task.done()}
    # A holder that starts an eager task runs it inside that call, before it can await it.
    rivals = {task for task in rivals if not getattr(task.get_coro(), "cr_running", False)}
    rivals -= {caller := AsyncioRuntime.runner()}
    graphs = [asyncio.capture_call_graph(limit=0)] if rivals and caller else []
    while graphs:
        if graph := graphs.pop():
            rivals -= {graph.future}
            graphs += graph.awaited_by
    return bool(rivals)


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
    for, and `Deadlock` if another task of this thread is inside it.
    """
    leases, key = _leases_of(runner), session.encode(settings.key)
    for mode in {settings.mode, ()}:
        lease = leases.get((session, key, mode))
        if not lease or not lease.holds:
            continue
        # A client may add a prefix for each tenant, so the same name can lead to a different lock
        # now.
        if not session.may_change_keys or not lease.is_held or await is_visible(lease):
            if not (mode and settings.shared) and _has_rival(lease):
                raise Deadlock(
                    f"{settings.key!r} is held across an await by another task of this thread:"
                    " use AsyncLock, and do not lock again in the holder's own tasks"
                )
            if mode and settings.permits > lease.permits:
                lease.check()
                raise LockError(
                    f"{settings.key!r} cannot be re-entered with {settings.permits} permits: this"
                    f" thread or task holds {lease.permits}, so ask for all in the outermost lock"
                )
            return lease
    return None
