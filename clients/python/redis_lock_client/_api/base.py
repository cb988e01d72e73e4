"""What `Lock` and `AsyncLock` have in common: binding leases to the callers of a lock object."""

import dataclasses
import math
import weakref
from datetime import timedelta
from typing import ClassVar, TypeVar

from .._acquire.acquisition import Acquisition, busy, closed
from .._acquire.quorum import QuorumAcquisition
from .._acquire.server import ServerAcquisition
from .._acquire.waiters import waiters_of
from .._adapter.library import Client, library_of
from .._adapter.quorum import Quorum
from .._errors import Deadlock, LockBusy, LockError, LockLost, TimedDeadlock
from .._lease import handles
from .._lease.lease import Lease
from .._protocol.constants import MIN_BACKOFF
from .._protocol.settings import (
    DEFAULT_KEEP,
    Settings,
    check_flag,
    check_hold,
    check_limit,
    check_milliseconds,
    check_name,
    check_wait,
)
from .._runtime.base import Runtime
from .._transport.session import QuorumSession, ServerSession, Session, session_of
from . import reentry
from .holds import Hold, Owner, scope_of

Self = TypeVar("Self", bound="BaseLock")

# The caller of a hold that was resumed, until a `with` takes it over.
NOBODY = object()


class BaseLock:
    _runtime: ClassVar[type[Runtime]]

    def __init__(
        self,
        client: Client | Quorum,
        key: str | bytes,
        *,
        ttl: float | timedelta = 30.0,
        wait: float | timedelta | None = None,
        keep: float | timedelta = DEFAULT_KEEP,
        owner: str | bytes | None = None,
        shared: bool = False,
        limit: int | None = None,
        renew: bool = True,
        hold_at_least: float | timedelta = 0,
        reentrant: bool = False,
    ) -> None:
        if isinstance(client, Quorum):
            client.library(self._runtime.is_async)
            if limit is not None:
                raise ValueError("a quorum cannot keep a limit: two majorities can each see room")
        else:
            library_of(client, self._runtime.is_async)
        ttl_ms = check_milliseconds("ttl", ttl)
        self._client = client
        self._waiters = waiters_of(client)
        self._settings = Settings(
            key=check_name("key", key),
            owner=check_name("owner", owner) if owner else None,
            ttl_ms=ttl_ms,
            keep_ms=check_milliseconds("keep", keep),
            wait=check_wait(wait),
            shared=check_flag("shared", shared),
            limit=check_limit(limit),
            renew=check_flag("renew", renew),
            hold_ms=check_hold(hold_at_least, ttl_ms),
            reentrant=check_flag("reentrant", reentrant),
        )
        # Each changes by single operations only: a mutex could be inherited locked in a fork.
        self._holds: dict[object, Hold] = {}
        self._blocks: list[Hold] = []
        self._acquiring: set[object] = set()
        self._callers: weakref.WeakSet[object] = weakref.WeakSet()
        self._is_contended = False
        self._has_exported = False

    @property
    def token(self) -> int:
        """The fencing token. Each grant of a lock has a higher one than those before."""
        return self._lease().token

    @property
    def held(self) -> bool:
        """Whether the lock is held, as far as this process knows without asking the server."""
        holds = self._visible_holds()
        return bool(holds) and all(hold.lease.is_held for hold in holds)

    def check(self) -> None:
        """Raises `LockLost` unless the lock is held. It sends nothing, so call it often."""
        if not self.held:
            self._first(self._visible_holds())
            raise LockLost(f"{self._settings.key!r} is no longer held")

    def _slot(self, caller: object) -> object:
        """The key in `_holds`: an exclusive lock has one slot for all callers."""
        return caller if self._settings.mode else None

    def _visible_holds(self) -> list[Hold]:
        """The caller's hold, or else all: a holder may pass the object to its helpers."""
        caller = self._runtime.caller()
        hold = self._holds.get(self._slot(caller))
        if hold and hold.caller is caller:
            return [hold]
        is_rival = self._is_contended and caller in self._callers
        return [] if is_rival else list(self._holds.copy().values())

    def _first(self, holds: list[Hold]) -> Hold:
        if not holds:
            raise LockError(f"{self._settings.key!r} is not acquired")
        return holds[0]

    def _lease(self) -> Lease:
        return self._first(self._visible_holds()).lease

    def _session(self) -> ServerSession | QuorumSession:
        return session_of(self._client, self._runtime)

    async def _try_acquire(self, wait: float | timedelta | None) -> bool:
        if wait is None:
            wait = self._settings.wait if self._settings.wait < math.inf else 0
        try:
            await self._acquire(dataclasses.replace(self._settings, wait=check_wait(wait)))
        except Deadlock:
            raise
        except LockBusy:
            return False
        return True

    async def _enter(self) -> Hold:
        hold = self._holds.get(None)
        if hold and hold.caller is NOBODY and not hold.lease.session.is_inherited:
            with hold.lease.session.runtime.mutex:
                if hold.caller is NOBODY:
                    hold.lease.check()
                    hold.caller, hold.is_block = self._runtime.caller(), True
                    # A handle does not say whether its lock is shared.
                    scope = scope_of(hold.caller)
                    hold.leave_scope = scope.enter(hold.lease, None, may_be_share=True)
                    self._blocks.append(hold)
                    return hold
        return await self._acquire(self._settings, is_block=True)

    async def _acquire(self, settings: Settings, is_block: bool = False) -> Hold:
        caller = self._runtime.caller()
        session = self._session()
        deadline = session.runtime.now() + settings.wait
        try:
            if settings.reentrant and (lease := await reentry.find(caller, session, settings)):
                while not (hold := self._reenter(lease, caller, is_block)):
                    await self._wait_for_slot(session, settings, deadline)
                return hold
            self._refuse_reentry(caller)
            self._note_caller(caller)
            while not (
                hold := await self._try_to_hold(session, settings, caller, is_block, deadline)
            ):
                await self._wait_for_slot(session, settings, deadline)
        except Deadlock as error:
            if settings.wait < math.inf:
                raise TimedDeadlock(*error.args) from None
            raise
        finally:
            self._acquiring.discard(caller)
        return hold

    def _reenter(self, lease: Lease, caller: object, is_block: bool) -> Hold | None:
        """Returns None if a caller that has lost the lock is still inside this object."""
        slot, hold = self._slot(caller), Hold(lease, Owner(lease.holder.owner), caller, is_block)
        with lease.session.runtime.mutex:
            lease.check()
            present = self._holds.setdefault(slot, hold)
            if present.lease is not lease:
                self._refuse_reentry(caller)
                return None
            lease.holds += 1
            if present is not hold:
                hold.outer, self._holds[slot] = present, hold
        self._callers.add(caller)
        if is_block:
            self._blocks.append(hold)
        return hold

    def _note_caller(self, caller: object) -> None:
        self._callers.add(caller)
        self._acquiring.add(caller)
        if len(self._acquiring) > 1 or self._holds:
            self._is_contended = True

    def _refuse_reentry(self, caller: object) -> None:
        hold = self._holds.get(self._slot(caller))
        if hold and hold.lease.session.is_inherited:
            self._holds.pop(self._slot(caller), None)
        elif hold and hold.caller is caller:
            if hold.lease.is_held:
                raise self._acquired_already()
            raise Deadlock(f"{self._settings.key!r} was lost: release it before acquiring it again")

    def _acquired_already(self) -> Deadlock:
        return Deadlock(f"{self._settings.key!r} is acquired already by this thread or task")

    async def _try_to_hold(
        self,
        session: ServerSession | QuorumSession,
        settings: Settings,
        caller: object,
        is_block: bool,
        deadline: float,
    ) -> Hold | None:
        """Returns None if a caller that has lost the lock is still inside this object."""
        scope = scope_of(caller) if is_block and not settings.owner else None
        # The owner of a minimum hold outlasts its block, and would seem to wait for itself.
        common_owner = None
        if scope and not settings.hold_ms:
            owner = common_owner = scope.owner_for(session.encode(settings.key), settings)
        else:
            owner = Owner(settings.owner) if settings.owner else Owner()
        if scope and settings.wait and scope.has_hidden_deadlock(session, owner, settings):
            raise self._acquired_already()
        acquisition: Acquisition
        if isinstance(session, QuorumSession):
            acquisition = QuorumAcquisition(session, settings, owner.name, deadline)
        else:
            acquisition = ServerAcquisition(session, settings, owner.name, deadline)
        hold = None
        try:
            self._waiters.add(acquisition)
            hold = Hold(await acquisition.run(), owner, caller, is_block)
            if self._holds.setdefault(self._slot(caller), hold) is not hold:
                await acquisition.abandon()
                return None
            hold.lease.keep_alive()
            if settings.reentrant:
                reentry.remember(caller, hold.lease, settings)
            if scope:
                hold.leave_scope = scope.enter(hold.lease, common_owner, bool(settings.mode))
            if is_block:
                self._blocks.append(hold)
            return hold
        except GeneratorExit:
            raise
        except BaseException:
            # A signal can interrupt the steps after the grant, too.
            if hold:
                self._forget(hold)
                hold.lease.holds = 0
                hold.lease.stop()
            await acquisition.abandon()
            raise
        finally:
            owner.is_reusable &= acquisition.is_settled
            self._waiters.remove(acquisition)

    async def _wait_for_slot(self, session: Session, settings: Settings, deadline: float) -> None:
        while self._holds:
            if self._waiters.is_closed:
                raise closed(settings)
            if session.runtime.now() >= deadline:
                raise busy(settings)
            await session.runtime.sleep(MIN_BACKOFF)

    def _forget(self, hold: Hold) -> None:
        hold.is_released = True
        slot, outer = self._slot(hold.caller), hold.outer
        while outer and outer.is_released:
            outer = outer.outer
        if self._holds.get(slot) is hold:
            if outer:
                self._holds[slot] = outer
            else:
                del self._holds[slot]
        if hold.leave_scope:
            hold.leave_scope()
        if hold.disarm:
            hold.lease.on_loss = None
            hold.disarm()

    def _releasable_holds(self) -> list[Hold]:
        # Anybody may end what acquire() began, but not another caller's block.
        caller = self._runtime.caller()
        return [
            hold for hold in self._visible_holds() if hold.caller is caller or not hold.is_block
        ]

    async def _release(self) -> bool:
        holds = self._releasable_holds()
        if not holds and self._has_exported:
            return True
        return await self._release_hold(self._first(holds))

    async def _export(self) -> str:
        hold = self._first(self._releasable_holds())
        handle = await handles.export(hold.lease)
        hold.is_exported, hold.owner.is_reusable = True, False
        # The sender may still call release(), which must not end the hold of the next caller.
        self._callers.add(self._runtime.caller())
        self._has_exported = self._is_contended = True
        self._forget(hold)
        return handle

    @classmethod
    async def _resume(cls: type[Self], client: Client | Quorum, handle: str | bytes) -> Self:
        lease = await handles.resume(session_of(client, cls._runtime), handle)
        key = lease.holder.name if isinstance(lease.holder.name, str) else lease.holder.key
        lock = cls(client, key, ttl=lease.holder.ttl, renew=not lease.term.is_fixed)
        lock._holds[None] = Hold(lease, Owner(lease.holder.owner), NOBODY, is_block=False)
        lease.keep_alive()
        return lock

    async def _release_hold(self, hold: Hold) -> bool:
        if hold.is_exported:
            return True
        self._forget(hold)
        was_held = False
        try:
            was_held = await hold.lease.release()
        finally:
            hold.owner.is_reusable &= was_held
        return was_held

    def _end_block(self) -> Hold:
        # A framework may end a block on another thread or task than it began on.
        caller, blocks = self._runtime.caller(), self._blocks.copy()
        hold = self._first(
            [block for block in reversed(blocks) if block.caller is caller] or blocks
        )
        self._blocks.remove(hold)
        if hold.is_released:
            # The block has released the lock, and may have acquired it again.
            again = [each for each in self._visible_holds() if each.caller is caller]
            return hold if hold.is_exported and not again else self._first(again)
        return hold

    async def _exit(self, hold: Hold, error: BaseException | None) -> None:
        # The error of the work itself says more than that the lock was lost.
        if not await self._release_hold(hold) and error is None:
            raise LockLost(f"{self._settings.key!r} was not held to the end")
