"""Who holds a lease, and under which owner.

The nested `with` blocks of a thread or task share an owner, so that the server sees their
deadlocks. A lock from `acquire()` may be handed to another thread, and has an owner to itself.
"""

import os
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field

from ._lease import Lease
from ._protocol import Name, default_owner
from ._settings import Settings


@dataclass(eq=False)
class Owner:
    name: Name = field(default_factory=default_owner)
    # False once the server may have a stray place or grant, which would look like a deadlock.
    is_reusable: bool = True


@dataclass(eq=False)
class Hold:
    lease: Lease
    owner: Owner
    caller: object
    is_block: bool
    # The hold of the same lock object that this one has re-entered.
    outer: "Hold | None" = None
    is_released: bool = False
    is_exported: bool = False
    leave_scope: Callable[[], None] | None = None
    # Stops telling the work of a loss. Returns whether the loss alone has cancelled the work.
    disarm: Callable[[], bool] | None = None


@dataclass(eq=False)
class Scope:
    """The open blocks of one thread or task."""

    caller: object
    pid: int = field(default_factory=os.getpid)
    owner: Owner = field(default_factory=Owner)
    # By key: the owner of each block, and whether it holds a share.
    blocks: dict[bytes, list[tuple[Owner, bool]]] = field(default_factory=dict)

    def owner_for(self, key: bytes, settings: Settings) -> Owner:
        if same_lock := self.blocks.get(key):
            owner, is_share = same_lock[0]
            has_room = settings.limit is None or len(same_lock) < settings.limit
            # One more share is no deadlock, but an owner can have only one.
            return Owner() if is_share and settings.mode and has_room else owner
        if not self.owner.is_reusable:
            self.owner = Owner()
        return self.owner

    def enter(self, key: bytes, owner: Owner, settings: Settings) -> Callable[[], None]:
        """Notes a block, and returns the function that ends it."""
        block = (owner, bool(settings.mode))
        same_lock = self.blocks.setdefault(key, [])
        same_lock.append(block)

        def leave() -> None:
            same_lock.remove(block)
            if not same_lock:
                self.blocks.pop(key, None)

        return leave


# Not thread-local: web frameworks enter the blocks of unrelated requests on one pooled thread,
# each in its own context.
_scope: ContextVar[Scope | None] = ContextVar("redis_lock_scope", default=None)


def scope_of(caller: object) -> Scope:
    scope = _scope.get()
    # A child task or process inherits the variable, but runs beside its parent.
    if not scope or not scope.blocks or scope.caller is not caller or scope.pid != os.getpid():
        scope = Scope(caller)
        _scope.set(scope)
    return scope
