"""Who is calling: a thread or task, within one context.

Web frameworks serve unrelated requests on one pooled thread, each in a context of its own. They
are different callers. A context that is copied while its caller holds a lock is nested work.
"""

import weakref
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .._runtime.base import Runtime


class Origin:
    """Shared by the callers that follow one another in a context."""


@dataclass(eq=False)
class Caller:
    # The thread or task.
    runner: object
    origin: Origin = field(default_factory=Origin)
    # Weak, since a lock may be dropped without a release.
    holds: set[weakref.ref[Any]] = field(default_factory=set)


# For threads and for tasks: a task can use a blocking lock, too.
_callers: dict[bool, ContextVar[Caller | None]] = {
    is_async: ContextVar("redis_lock_caller", default=None) for is_async in (False, True)
}


def current_caller(runtime: type[Runtime]) -> Caller | None:
    """None for one that has never asked for a lock."""
    caller = _callers[runtime.is_async].get()
    # A child task or a helper's thread inherits the variable, but runs beside its parent.
    return caller if caller and caller.runner is runtime.runner() else None


def asking_caller(runtime: type[Runtime]) -> Caller:
    """A new caller unless the present one holds a lock, since other contexts may share that one."""
    caller = current_caller(runtime)
    if not caller or not caller.holds:
        caller = Caller(caller.runner, caller.origin) if caller else Caller(runtime.runner())
        _callers[runtime.is_async].set(caller)
    return caller
