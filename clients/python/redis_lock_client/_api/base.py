"""The base class of `Lock` and `AsyncLock`, with their settings and the steps of each call."""

import copy
import dataclasses
import math
from collections.abc import Callable
from datetime import timedelta
from typing import ClassVar, Self

from .._acquire.waiters import waiters_of
from .._adapter.database import check_database
from .._adapter.library import Client, library_of
from .._adapter.quorum import Quorum
from .._errors import Deadlock, LockBusy, logger
from .._lease import handles
from .._lease.lease import Lease
from .._lease.watch import watch_if_observed
from .._protocol.commands import Name
from .._protocol.replies import describe
from .._protocol.settings import (
    DEFAULT_KEEP,
    DEFAULT_KEEP_MS,
    DEFAULT_TTL,
    DEFAULT_TTL_MS,
    Settings,
    check_failover_timeout,
    check_flag,
    check_hold,
    check_limit,
    check_milliseconds,
    check_name,
    check_permits,
    check_try_wait,
    check_wait,
    limit_hold,
)
from .._runtime.base import Runtime
from .._transport.session import QuorumSession, ServerSession, SessionSource, session_of
from .callers import asking_caller
from .entry import Entry
from .holds import Hold, Holds
from .key_functions import ONLY_DECORATOR, PLACEHOLDER, NoHolds, check_key_function
from .scopes import Owner, scope_of


class BaseLock:
    _runtime: ClassVar[type[Runtime]]
    # This has a class-level default because a subclass, such as a test double, may skip `__init__`.
    _key_function: Callable[..., str | bytes] | None = None

    def __init__(
        self,
        client: Client | Quorum,
        key: str | bytes | Callable[..., str | bytes],
        *,
        ttl: float | timedelta = DEFAULT_TTL,
        wait: float | timedelta | None = None,
        keep: float | timedelta = DEFAULT_KEEP,
        owner: str | bytes | None = None,
        shared: bool = False,
        limit: int | None = None,
        permits: int = 1,
        renew: bool = True,
        hold_at_least: float | timedelta = 0,
        hold_at_most: float | timedelta | None = None,
        reentrant: bool = False,
        failover_timeout: float | timedelta | None = None,
    ) -> None:
        if isinstance(client, Quorum):
            client.library(self._runtime.is_async)
            if limit is not None:
                raise ValueError("a quorum cannot keep a limit: two majorities can each see room")
            if permits != 1:
                raise ValueError("a quorum has no permits, because it cannot keep a limit")
        elif not isinstance(client, SessionSource):
            library_of(client, self._runtime.is_async)
        # Programs create a lock object for each use, so default values skip validation to save
        # time.
        ttl_ms = DEFAULT_TTL_MS if ttl is DEFAULT_TTL else check_milliseconds("ttl", ttl)
        if callable(key) and not isinstance(key, Name):
            check_key_function(key)
            self._key_function, key = key, PLACEHOLDER
        self._client = client
        self._waiters = waiters_of(client)
        # Passing keywords to a class is several times as slow as assigning the fields.
        settings = self._settings = Settings(
            key if type(key) is str else check_name("key", key),
            ttl_ms,
            DEFAULT_KEEP_MS if keep is DEFAULT_KEEP else check_milliseconds("keep", keep),
            math.inf if wait is None else check_wait(wait),
        )
        settings.owner = check_name("owner", owner) if owner else None
        settings.shared = shared is not False and check_flag("shared", shared)
        settings.limit = None if limit is None else check_limit(limit)
        settings.renew = renew is True or check_flag("renew", renew)
        settings.hold_ms = 0 if hold_at_least == 0 else check_hold(hold_at_least, ttl_ms)
        settings.reentrant = reentrant is not False and check_flag("reentrant", reentrant)
        settings.is_default_ttl = ttl is DEFAULT_TTL
        if failover_timeout is not None:
            settings.failover_timeout = check_failover_timeout(failover_timeout)
        if permits != 1:
            settings.permits = check_permits(permits, settings.limit)
        if hold_at_most is not None:
            limit_hold(settings, hold_at_most)
        self._holds = (Holds if self._key_function is None else NoHolds)(self._runtime, settings)
        self._has_exported = False

    @property
    def token(self) -> int:
        """The fencing token, a number that is higher for each new grant of the lock."""
        return self._lease().token

    @property
    def held(self) -> bool:
        """Whether the lock is held, as far as this process knows without asking the server."""
        leases = [hold.lease for hold in self._holds.visible()]
        # Try `seems_held` first, which takes no mutex. Programs check often, and a signal handler
        # that interrupts a check under the mutex could not wait for the server.
        return bool(leases) and all(lease.seems_held or lease.is_held for lease in leases)

    def check(self) -> None:
        """Raises `LockLost` unless the lock is held. It sends nothing, so call it often."""
        if not self.held:
            holds = self._holds.visible()
            lost = self._holds.first([hold for hold in holds if not hold.lease.is_held] or holds)
            raise lost.lease.loss_error(f"{self._settings.key!r} is no longer held")

    def _lease(self) -> Lease:
        return self._holds.first(self._holds.visible()).lease

    def _for_call(self, arguments: tuple[object, ...], keywords: dict[str, object]) -> Self:
        """Returns the lock to use for one call of a decorated function."""
        if self._key_function is None:
            return self
        key = self._key_function(*arguments, **keywords)
        return self._with_key(check_name("the result of the key's function", key))

    def _with_key(self, key: Name) -> Self:
        # Copy the lock instead of constructing one, because a subclass may take other arguments.
        lock = copy.copy(self)
        lock._key_function = None
        lock._settings = dataclasses.replace(self._settings, key=key)
        lock._holds = Holds(self._runtime, lock._settings)
        return lock

    def _session(self) -> ServerSession | QuorumSession:
        if self._key_function is not None:
            raise TypeError(ONLY_DECORATOR)
        check_database(self._client)
        return session_of(self._client, self._runtime)

    async def _try_acquire(self, wait: float | timedelta | None) -> bool:
        settings = self._settings.with_wait(check_try_wait(wait, self._settings))
        try:
            await self._acquire(settings)
        except Deadlock:
            raise
        except LockBusy:
            return False
        return True

    async def _acquire(self, settings: Settings, is_block: bool = False) -> Hold:
        return await Entry(self._session(), self._waiters, self._holds, settings, is_block).run()

    async def _enter(self) -> Hold:
        hold = self._holds.occupant(None)
        if hold and not hold.caller and not hold.lease.session.is_inherited:
            with hold.lease.session.runtime.mutex:
                if not hold.caller:
                    hold.lease.check()
                    caller = asking_caller(self._runtime)
                    self._holds.assign(hold, caller, is_block=True)
                    # This hold was resumed from a handle, which does not say whether the lock is
                    # shared.
                    scope = scope_of(caller, hold.lease.session)
                    hold.leave_scope = scope.enter(hold.lease, None, may_be_share=True)
                    return hold
        return await self._acquire(self._settings, is_block=True)

    async def _exit(self, hold: Hold, error: BaseException | None) -> None:
        # If the block raised an error, that error takes precedence over a lost lock or a late
        # release.
        try:
            was_held = await self._release_hold(hold)
        except Exception as failure:
            if error is None or not warn_of_late_release(hold.lease, failure):
                raise
        else:
            if not was_held and error is None:
                raise hold.lease.loss_error(f"{self._settings.key!r} was not held to the end")

    def _hold_to_release(self) -> Hold | None:
        """Returns the hold that `release` should end, or None if the lock has been exported."""
        holds = self._holds.releasable()
        return None if not holds and self._has_exported else self._holds.first(holds)

    async def _release_hold(self, hold: Hold, patience: float | None = None) -> bool:
        if hold.is_exported:
            return True
        if not hold.lease.session.can_wait():
            return self._release_later(hold)
        self._holds.forget(hold)
        if patience is None:
            patience = self._settings.failover_timeout
        was_held = False
        try:
            was_held = await hold.lease.release(hold.ticket, patience)
        finally:
            if not was_held:
                hold.owner.is_reusable = False
        return was_held

    def _release_later(self, hold: Hold) -> bool:
        """Releases in the background, for a signal handler or finalizer that cannot wait.

        The interrupted call may hold the mutex, so this leaves the session's queues and timers
        alone.
        """
        self._holds.forget_without_waiting(hold)
        hold.owner.is_reusable = False
        return hold.lease.release_later(hold.ticket)

    def _abandon(self, hold: Hold) -> None:
        """Finishes a release that a signal may have interrupted, so that the renewals stop."""
        if hold.is_exported:
            return
        if hold.lease.session.can_wait():
            self._holds.forget(hold)
            hold.owner.is_reusable = False
            hold.lease.abandon(hold.ticket)
        else:
            self._release_later(hold)

    async def _export(self) -> str:
        hold = self._holds.first(self._holds.releasable())
        handle = await handles.export(hold.lease)
        hold.is_exported, hold.owner.is_reusable = True, False
        self._has_exported = True
        self._holds.shut_out(asking_caller(self._runtime))
        self._holds.forget(hold)
        if watch := hold.lease.watch:
            try:
                watch.end("exported", on_caller=True)
            except BaseException:
                # The caller never gets the handle, so nobody else could release the lock.
                hold.lease.abandon(hold.ticket)
                raise
        return handle

    @classmethod
    async def _resume(cls, client: Client | Quorum, handle: str | bytes) -> Self:
        session = session_of(client, cls._runtime)
        parsed = handles.parse(session, handle)
        key = parsed.holder.name if isinstance(parsed.holder.name, str) else parsed.holder.key
        watch = watch_if_observed(session, key)
        try:
            lease = await handles.resume(session, parsed)
            lock = cls(client, key, ttl=lease.holder.ttl, renew=not lease.term.is_fixed)
        except BaseException as error:
            if watch:
                watch.fail(error)
            raise
        hold = Hold(lease, Owner(lease.holder.owner), caller=None, is_block=False)
        lock._holds.add(hold)
        if watch:
            lease.report_to(watch)
        lease.keep_alive()
        if watch:
            try:
                watch.announce_grant()
            except BaseException:
                lock._abandon(hold)
                raise
        return lock


def warn_of_late_release(lease: Lease, failure: Exception) -> bool:
    """Logs a transient failure of a release, which goes on in the background, and returns True.

    Returns False for any other failure, and logs nothing.
    """
    if not lease.session.library.is_transient(failure):
        return False
    logger.warning("lock %s is not released yet: %s", lease.holder.quoted_key, describe(failure))
    return True
