"""The leases that a thread or task may enter again, through any re-entrant lock object."""

import asyncio
import weakref
from contextvars import ContextVar
from typing import NamedTuple

from .._errors import Deadlock, LockError
from .._lease.inspection import is_visible
from .._lease.lease import Lease
from .._protocol.commands import Command
from .._protocol.settings import Settings
from .._runtime.tasks import AsyncioRuntime
from .._transport.session import Session

# Keyed by the session's id, the key and the mode. The values are weak, so that a lock expires once
# nobody can release it. A `WeakValueDictionary` would be far slower to copy.
Leases = dict[tuple[int, bytes, Command], weakref.ref[Lease]]


class Table(NamedTuple):
    """The leases of one thread or task. Contexts that were copied from one parent share a table, so
    it never changes.
    """

    runner: object
    leases: Leases
    # Dead references are removed once there are more entries than this.
    room: int


# This is a context variable, not a thread-local, because web frameworks serve unrelated requests on
# one thread.
_table: ContextVar[Table | None] = ContextVar("redis_lock_leases", default=None)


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


def _table_of(runner: object) -> Table:
    # A child task inherits the variable, but must not re-enter its parent's locks.
    table = _table.get()
    return table if table and table.runner is runner else Table(runner, {}, 0)


def remember(runner: object, lease: Lease, settings: Settings) -> None:
    _, leases, room = _table_of(runner)
    leases = leases.copy()
    leases[id(lease.session), lease.holder.key, settings.mode] = weakref.ref(lease)
    if len(leases) > room:
        leases = {name: reference for name, reference in leases.items() if reference()}
        room = 2 * len(leases)
    _table.set(Table(runner, leases, room))


async def find(runner: object, session: Session, settings: Settings) -> Lease | None:
    """Returns the caller's lease for this key, if it has the same mode or is exclusive.

    The lease may have been lost. Raises `LockError` if it has fewer permits than `settings` asks
    for, and `Deadlock` if another task of this thread is inside it.
    """
    leases, key = _table_of(runner).leases, session.encode(settings.key)
    for mode in {settings.mode, ()}:
        reference = leases.get((id(session), key, mode))
        lease = reference() if reference else None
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
