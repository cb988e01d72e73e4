"""What `Lock` and `AsyncLock` have in common: binding leases to the callers of a lock object."""

import math
import time
import weakref
from datetime import timedelta
from typing import ClassVar

from ._acquisition import Acquisition, busy, closed
from ._errors import Deadlock, LockError, LockLost, TimedDeadlock
from ._holds import Hold, Owner, scope_of
from ._library import Client, library_of
from ._link import Link, link_of
from ._protocol import MIN_BACKOFF
from ._runtime import Runtime
from ._settings import (
    Settings,
    check_limit,
    check_milliseconds,
    check_name,
    check_shared,
    check_wait,
)
from ._waiters import waiters_of


class BaseLock:
    _runtime: ClassVar[type[Runtime]]

    def __init__(
        self,
        client: Client,
        key: str | bytes,
        *,
        ttl: float | timedelta = 30.0,
        wait: float | timedelta | None = None,
        keep: float | timedelta = 10.0,
        owner: str | bytes | None = None,
        shared: bool = False,
        limit: int | None = None,
    ) -> None:
        library_of(client, self._runtime.is_async)
        self._client = client
        self._waiters = waiters_of(client)
        self._settings = Settings(
            key=check_name("key", key),
            owner=check_name("owner", owner) if owner else None,
            ttl_ms=check_milliseconds("ttl", ttl),
            keep_ms=check_milliseconds("keep", keep),
            wait=check_wait(wait),
            shared=check_shared(shared),
            limit=check_limit(limit),
        )
        # Each changes by single operations only: a mutex could be inherited locked in a fork.
        self._holds: dict[object, Hold] = {}
        self._blocks: list[Hold] = []
        self._acquiring: set[object] = set()
        self._callers: weakref.WeakSet[object] = weakref.WeakSet()
        self._is_contended = False

    @property
    def token(self) -> int:
        """The fencing token. Each grant of a lock has a higher one than those before."""
        return self._first(self._visible_holds()).lease.token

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

    async def _acquire(self, is_block: bool) -> Hold:
        settings, caller = self._settings, self._runtime.caller()
        deadline = time.monotonic() + settings.wait
        link = link_of(self._client, self._runtime)
        try:
            self._refuse_reentry(caller)
            self._note_caller(caller)
            while not (hold := await self._try_to_hold(link, caller, is_block, deadline)):
                await self._wait_for_slot(link, deadline)
        except Deadlock as error:
            if settings.wait < math.inf:
                raise TimedDeadlock(*error.args) from None
            raise
        finally:
            self._acquiring.discard(caller)
        return hold

    def _note_caller(self, caller: object) -> None:
        self._callers.add(caller)
        self._acquiring.add(caller)
        if len(self._acquiring) > 1 or self._holds:
            self._is_contended = True

    def _refuse_reentry(self, caller: object) -> None:
        hold = self._holds.get(self._slot(caller))
        if hold and hold.lease.link.is_inherited:
            self._holds.pop(self._slot(caller), None)
        elif hold and hold.caller is caller:
            raise Deadlock(f"{self._settings.key!r} is acquired already by this thread or task")

    async def _try_to_hold(
        self, link: Link, caller: object, is_block: bool, deadline: float
    ) -> Hold | None:
        """Returns None if a caller that has lost the lock is still inside this object."""
        settings = self._settings
        key = link.topology.encode(settings.key)
        scope = scope_of(caller) if is_block and not settings.owner else None
        if scope:
            owner = scope.owner_for(key, settings)
        else:
            owner = Owner(settings.owner) if settings.owner else Owner()
        acquisition = Acquisition(link, settings, owner.name, deadline)
        hold = None
        try:
            self._waiters.add(acquisition)
            hold = Hold(await acquisition.run(), owner, caller, is_block)
            if self._holds.setdefault(self._slot(caller), hold) is not hold:
                await acquisition.abandon()
                return None
            hold.lease.keep_alive()
            if scope:
                hold.leave_scope = scope.enter(key, owner, settings)
            if is_block:
                self._blocks.append(hold)
            return hold
        except GeneratorExit:
            raise
        except BaseException:
            # A signal can interrupt the steps after the grant, too.
            if hold:
                self._forget(hold)
                hold.lease.stop()
            await acquisition.abandon()
            raise
        finally:
            owner.is_reusable &= acquisition.is_settled
            self._waiters.remove(acquisition)

    async def _wait_for_slot(self, link: Link, deadline: float) -> None:
        while self._holds:
            if self._waiters.is_closed:
                raise closed(self._settings)
            if time.monotonic() >= deadline:
                raise busy(self._settings)
            await link.runtime.sleep(MIN_BACKOFF)

    def _forget(self, hold: Hold) -> None:
        hold.is_released = True
        if self._holds.get(self._slot(hold.caller)) is hold:
            del self._holds[self._slot(hold.caller)]
        if hold.leave_scope:
            hold.leave_scope()
        if hold.disarm:
            hold.disarm()

    async def _release(self) -> bool:
        # Anybody may end what acquire() began, but not another caller's block.
        caller = self._runtime.caller()
        holds = [
            hold for hold in self._visible_holds() if hold.caller is caller or not hold.is_block
        ]
        return await self._release_hold(self._first(holds))

    async def _release_hold(self, hold: Hold) -> bool:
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
            return self._first([each for each in self._visible_holds() if each.caller is caller])
        return hold

    async def _exit(self, hold: Hold, error: BaseException | None) -> None:
        # The error of the work itself says more than that the lock was lost.
        if not await self._release_hold(hold) and error is None:
            raise LockLost(f"{self._settings.key!r} was not held to the end")
