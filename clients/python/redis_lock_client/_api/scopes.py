"""Chooses the owner name under which a thread or task asks for a lock.

The nested `with` blocks of a thread or task share an owner, so that the server can detect their
deadlocks. A lock from `acquire()` may be handed to another thread, so it gets an owner of its own.
"""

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
    # This turns False once the server may still have a queue entry or a grant for this owner.
    # Reusing the name could then cause a false deadlock error.
    is_reusable: bool = True


@dataclass(eq=False)
class Block:
    # The reference is weak, so that the lock expires if the block is dropped without exiting.
    lease: weakref.ref[Lease]
    # The owner that nested blocks may share with this one, or None if they must not.
    owner: Owner | None
    may_be_share: bool


@dataclass(eq=False)
class Scope:
    """The open `with` blocks of one thread or task."""

    caller: Caller
    pid: int
    owner: Owner = field(default_factory=Owner)
    blocks: dict[bytes, list[Block]] = field(default_factory=dict)

    def owner_for(self, session: Session, settings: Settings) -> Owner:
        if self.blocks and (same_lock := self._owners_of(session.encode(settings.key))):
            owner, is_share, _ = same_lock[0]
            needed = settings.permits + sum(permits for _, _, permits in same_lock)
            has_room = settings.limit is None or needed <= settings.limit
            # A further shared hold that fits needs a new owner, because the server allows one share
            # per owner. Otherwise reuse the holder's owner, so that the server reports the
            # deadlock.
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
        """Whether a new block would wait for an enclosing one, in a way that the server cannot
        detect.
        """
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
        """Records an open block, and returns a function that removes it."""
        key, block = lease.holder.key, Block(weakref.ref(lease), owner, may_be_share)
        same_lock = self.blocks.setdefault(key, [])
        same_lock.append(block)

        def leave() -> None:
            if block in same_lock:
                same_lock.remove(block)
            if not same_lock and self.blocks.get(key) is same_lock:
                self.blocks.pop(key, None)

        return leave


# This is a context variable, not a thread-local, because web frameworks enter the blocks of
# unrelated requests on one pooled thread.
_scope: ContextVar[Scope | None] = ContextVar("redis_lock_scope", default=None)


def scope_of(caller: Caller, session: Session) -> Scope:
    """Returns the caller's scope. The session must belong to this process."""
    scope = _scope.get()
    # A child task or forked process inherits the variable, but needs a scope of its own.
    if not scope or not scope.blocks or scope.caller is not caller or scope.pid != session.pid:
        scope = Scope(caller, session.pid)
        _scope.set(scope)
    return scope
