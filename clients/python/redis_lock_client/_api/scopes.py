"""Under which owner a thread or task asks.

The nested `with` blocks of a thread or task share an owner, so that the server sees their
deadlocks. A lock from `acquire()` may be handed to another thread, and has an owner to itself.
"""

import os
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field

from .._lease.lease import Lease
from .._protocol.commands import Name, default_owner
from .._protocol.settings import Settings
from .._transport.session import Session
from .callers import Caller


@dataclass(eq=False)
class Owner:
    name: Name = field(default_factory=default_owner)
    # False once the server may have a stray place or grant, which would look like a deadlock.
    is_reusable: bool = True


@dataclass(eq=False)
class Block:
    # Weak, so that the lock of a block which was dropped without its end expires.
    lease: weakref.ref[Lease]
    # None if no other block may use its owner.
    owner: Owner | None
    may_be_share: bool


@dataclass(eq=False)
class Scope:
    """The open blocks of one thread or task."""

    caller: Caller
    pid: int = field(default_factory=os.getpid)
    owner: Owner = field(default_factory=Owner)
    blocks: dict[bytes, list[Block]] = field(default_factory=dict)

    def owner_for(self, key: bytes, settings: Settings) -> Owner:
        if key in self.blocks and (same_lock := self._owners_of(key)):
            owner, is_share, _ = same_lock[0]
            needed = settings.permits + sum(permits for _, _, permits in same_lock)
            has_room = settings.limit is None or needed <= settings.limit
            # One more share is no deadlock, but an owner can have only one.
            return Owner() if is_share and settings.mode and has_room else owner
        if not self.owner.is_reusable:
            self.owner = Owner()
        return self.owner

    def _owners_of(self, key: bytes) -> list[tuple[Owner, bool, int]]:
        """The owner, `may_be_share` and permits of each open block for this key."""
        # A signal can leave a block in the list after its release, so ask the lease.
        return [
            (block.owner, block.may_be_share, lease.permits)
            for block in self.blocks.get(key, [])
            if block.owner and (lease := block.lease()) and lease.holds
        ]

    def has_hidden_deadlock(self, session: Session, owner: Owner, settings: Settings) -> bool:
        """Whether a new block would wait for an open one, without the server finding out."""
        if not self.blocks or session.may_change_keys:
            return False
        for block in self.blocks.get(session.encode(settings.key), []):
            lease = block.lease()
            if not lease or lease.session is not session or not lease.is_held:
                continue
            is_hidden = lease.holder.is_quorum or block.owner is not owner
            if is_hidden and not (block.may_be_share and settings.mode):
                return True
        return False

    def enter(self, lease: Lease, owner: Owner | None, may_be_share: bool) -> Callable[[], None]:
        """Notes a block, and returns the function that ends it."""
        key, block = lease.holder.key, Block(weakref.ref(lease), owner, may_be_share)
        same_lock = self.blocks.setdefault(key, [])
        same_lock.append(block)

        def leave() -> None:
            if block in same_lock:
                same_lock.remove(block)
            if not same_lock and self.blocks.get(key) is same_lock:
                self.blocks.pop(key, None)

        return leave


# Not thread-local: web frameworks enter the blocks of unrelated requests on one pooled thread,
# each in its own context.
_scope: ContextVar[Scope | None] = ContextVar("redis_lock_scope", default=None)


def scope_of(caller: Caller) -> Scope:
    scope = _scope.get()
    # A child task or process inherits the variable, but runs beside its parent.
    if not scope or not scope.blocks or scope.caller is not caller or scope.pid != os.getpid():
        scope = Scope(caller)
        _scope.set(scope)
    return scope
