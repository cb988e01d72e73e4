"""The operations behind `RedisPyLock` and `AsyncRedisPyLock`.

redis-py's token is sent as the module's owner. Programs pass that token to other objects and
processes, so only the server knows who holds a lock.
"""

import contextlib
import functools
import math
import uuid
from typing import Any, Literal

import redis.asyncio.lock
import redis.lock
from redis.exceptions import LockNotOwnedError

from ._acquire.acquisition import busy
from ._acquire.server import ServerAcquisition
from ._acquire.waiters import waiters_of
from ._adapter.database import check_database
from ._errors import Deadlock, LockBusy, QueueFull, logger
from ._info import Grant
from ._lease.inspection import inspect
from ._lease.lease import NOT_RELEASED, Lease
from ._lease.release import GONE
from ._lease.timed_holds import TimedHold, timed_hold_of
from ._lease.watch import Watch, watch_if_observed
from ._protocol.commands import Holder, Name
from ._protocol.info import bytes_of
from ._protocol.replies import describe
from ._protocol.settings import DEFAULT_KEEP, DEFAULT_TTL, Settings, check_milliseconds, check_name
from ._runtime.base import Runtime
from ._transport.calls import call
from ._transport.session import Session, server_session_of

# An acquisition gives up after this many failures, which takes about three seconds if connections
# are refused.
MAX_FAILURES = 8

# The name of an attribute on `lock.local`. It stores the owner and the last known end of its lease.
_LEASE_END = "_redis_lock_lease_end"

_BASES = redis.lock.Lock, redis.asyncio.lock.Lock
# The sources of redis-py's own Lua scripts, by operation. The module's commands have the same
# effects.
_SCRIPTS = {
    verb: [getattr(base, f"LUA_{verb.upper()}_SCRIPT") for base in _BASES]
    for verb in ("release", "extend", "reacquire")
}

# The leases of locks without a timeout, keyed by session, key and owner. This keeps them renewed
# even if the lock object is dropped.
_renewed: dict[tuple[Session, bytes, bytes], set[Lease]] = {}


class _Acquisition(ServerAcquisition):
    def _takes_announced_grants(self) -> bool:
        # A grant that comes in a notification must be confirmed by a renewal, and a lock with a
        # timeout is never renewed.
        return self._settings.renew

    def _note_failure(self, cause: Exception, failures: int) -> None:
        # redis-py's own lock fails when the server is down, so this one gives up too.
        if failures >= MAX_FAILURES:
            self.fail(cause)
        else:
            super()._note_failure(cause, failures)


class Operations:
    def __init__(self, lock: Any, runtime: type[Runtime]) -> None:
        self._lock = lock
        self._key = check_name("name", lock.name)
        self._session = server_session_of(lock.redis, runtime)

    async def acquire(
        self, sleep: float | None, blocking: bool | None, wait: float | None, token: Name | None
    ) -> bool:
        lock = self._lock
        # Check the release script now. Refusing it only at the release would leave the lock held.
        _refuse_own_script(lock, "release")
        _warn_of_own_acquire(lock.__class__)
        check_database(lock.redis)
        owner = self._session.encode(
            check_name("token", uuid.uuid4().hex if token is None else token)
        )
        settings = self._settings(blocking, wait)
        watch = watch_if_observed(self._session, self._key)
        try:
            self._session.check_can_wait()
            await self._wait(settings, owner, lock.sleep if sleep is None else sleep, watch)
        except BaseException as error:
            if watch:
                watch.fail(error)
            if isinstance(error, LockBusy):
                return False
            raise
        lock.local.token = owner
        return True

    async def _wait(
        self, settings: Settings, owner: bytes, sleep: float, watch: Watch | None
    ) -> None:
        deadline = self._session.runtime.now() + settings.wait
        while True:
            try:
                return await self._acquire(settings, owner, deadline, watch)
            except (Deadlock, QueueFull) as error:
                # redis-py has neither error, and lets unrelated callers use the same token. So
                # poll, as redis-py does.
                if (left := deadline - self._session.runtime.now()) <= 0:
                    raise busy(settings) from error
                await self._session.runtime.sleep(min(sleep, left))

    async def locked(self) -> bool:
        return (await inspect(self._session, self._key)).locked

    async def owned(self) -> bool:
        if (token := getattr(self._lock.local, "token", None)) is None:
            return False
        if self._session.can_send_in_place() or self._session.prepare_to_wait():
            return await self._own_grant() is not None
        return self._seems_owned(self._session.encode(token))

    def _seems_owned(self, owner: bytes) -> bool:
        """Answers `owned()` from local state, for a handler or finalizer that cannot wait."""
        session = self._session
        if leases := list(_renewed.get((session, session.encode(self._key), owner), ())):
            return any(lease.seems_held for lease in leases)
        known_owner, end = getattr(self._lock.local, _LEASE_END, (None, 0.0))
        # If the program has copied the token from another object, no end is known. Assume that it
        # is held.
        return known_owner != owner or session.runtime.now() < end

    def _note_end(self, owner: bytes, end: float) -> None:
        if timed := timed_hold_of(self._session, self._session.encode(self._key), owner):
            timed.move_end(end)
        self._store_end(owner, end)

    def _store_end(self, owner: bytes, end: float) -> None:
        # A program may have replaced `local` with an object that accepts no attribute but `token`.
        with contextlib.suppress(AttributeError):
            setattr(self._lock.local, _LEASE_END, (owner, end))

    async def release(self, token: Name) -> None:
        _refuse_own_script(self._lock, "release")
        session, holder = self._session, self._session.holder(self._key, token)
        if not session.can_wait() and not session.can_send_in_place():
            # If the client is not thread-safe, another thread cannot find out which database it has
            # selected.
            may_defer = not session.borrowed or session.borrowed.is_thread_safe
            if may_defer and session.runtime.defer(lambda: self._release_unattended(holder)):
                return
            session.check_can_wait()
        await self._release(holder)

    async def _release_unattended(self, holder: Holder) -> None:
        try:
            await self._release(holder)
        except Exception as error:
            logger.warning(NOT_RELEASED, holder.quoted_key, describe(error))

    async def _release(self, holder: Holder) -> None:
        watch = None
        # Several leases can have the same key and owner, as under different prefixes. Then stop
        # none: the next renewal shows which one was released.
        match list(_renewed.get((self._session, holder.key, holder.owner), ())):
            case [lease]:
                lease.stop()
                _forget(lease)
                watch = lease.watch
            case [] if timed := timed_hold_of(self._session, holder.key, holder.owner):
                timed.stop()
                watch = timed.watch
        try:
            was_held = (await call(self._session, holder, holder.release_anew(None))).reply == 1
        except BaseException as error:
            if watch:
                watch.abandon(error)
            raise
        if watch:
            watch.end("released" if was_held else "lost", None if was_held else GONE, True)
        if not was_held:
            raise self._not_owned("release")

    async def extend(self, seconds: float, replaces: bool) -> Literal[True]:
        _refuse_own_script(self._lock, "extend")
        grant = await self._own_grant()
        if not grant or grant.ttl is None or not self._lock.timeout:
            raise self._not_owned("extend")
        return await self._renew("extend", grant, seconds if replaces else grant.ttl + seconds)

    async def reacquire(self) -> Literal[True]:
        _refuse_own_script(self._lock, "reacquire")
        if not (grant := await self._own_grant()):
            raise self._not_owned("reacquire")
        return await self._renew("reacquire", grant, self._lock.timeout)

    def _settings(self, blocking: bool | None, wait: float | None) -> Settings:
        lock = self._lock
        if not (lock.blocking if blocking is None else blocking):
            wait = 0
        elif wait is None:
            wait = lock.blocking_timeout
        return Settings(
            key=self._key,
            ttl_ms=check_milliseconds("timeout", lock.timeout or lock.renewed_ttl),
            keep_ms=check_milliseconds("keep", DEFAULT_KEEP),
            wait=math.inf if wait is None else max(wait, 0),
            renew=not lock.timeout,
            is_default_ttl=lock.renewed_ttl is DEFAULT_TTL,
        )

    async def _acquire(
        self, settings: Settings, owner: bytes, deadline: float, watch: Watch | None
    ) -> None:
        acquisition = _Acquisition(self._session, settings, owner, deadline)
        waiters, lease, timed = waiters_of(self._lock.redis), None, None
        try:
            waiters.add(acquisition)
            lease = await acquisition.run()
            # Store no end for a renewed lease: it counts as held only while it is in `_renewed`.
            self._store_end(owner, 0.0 if settings.renew else lease.term.end)
            if watch:
                lease.report_to(watch)
            if settings.renew:
                _keep(lease)
            elif watch:
                timed = TimedHold(self._session, lease.holder, watch)
                timed.start(lease.term.end)
            if watch:
                watch.announce_grant()
        except GeneratorExit:
            raise
        except BaseException:
            if lease:
                lease.stop()
                _forget(lease)
            if timed:
                timed.stop()
            await acquisition.abandon()
            raise
        finally:
            waiters.remove(acquisition)

    async def _own_grant(self) -> Grant | None:
        if (token := getattr(self._lock.local, "token", None)) is None:
            return None
        owner, sent = self._session.encode(token), self._session.runtime.now()
        for grant in (await inspect(self._session, self._key)).grants:
            if bytes_of(grant.owner) == owner:
                if (self._session, self._session.encode(self._key), owner) not in _renewed:
                    self._note_end(owner, math.inf if grant.ttl is None else sent + grant.ttl)
                return grant
        self._note_end(owner, 0.0)
        return None

    async def _renew(self, verb: str, grant: Grant, seconds: float) -> Literal[True]:
        holder, ms = self._session.holder(self._key, bytes_of(grant.owner)), int(seconds * 1000)
        if ms > 0:
            renewal = await call(self._session, holder, holder.renew(grant.token, ms))
            if renewal.reply != 1:
                self._note_end(holder.owner, 0.0)
                raise self._not_owned(verb)
            self._note_end(holder.owner, renewal.sent + ms / 1000)
        return True

    def _not_owned(self, verb: str) -> Exception:
        kind: Any = LockNotOwnedError
        error: Exception = kind(f"Cannot {verb} a lock that's no longer owned")
        # Set the attribute directly, because the constructor in redis-py 5.0 does not accept
        # `lock_name`.
        vars(error)["lock_name"] = self._lock.name
        return error


def _refuse_own_script(lock: Any, verb: str) -> None:
    """Raises `NotImplementedError` if the application has replaced one of redis-py's Lua scripts.

    A script cannot read the module's value, and ignoring the script could give a different lease
    than the application expects.
    """
    name, source = f"lua_{verb}", f"LUA_{verb.upper()}_SCRIPT"
    # redis-py stores its own scripts on its class at first use, and subclasses inherit them. Those
    # are not replacements.
    script = getattr(lock, name)
    if script is not None and getattr(script, "script", None) not in _SCRIPTS[verb]:
        replaced = name
    elif getattr(lock, source) not in _SCRIPTS[verb]:
        replaced = source
    else:
        return
    advice = "; extend(seconds, replace_ttl=True) sets the time" if verb == "extend" else ""
    raise NotImplementedError(
        f"{type(lock).__name__} runs no scripts, so it cannot {verb} {lock.name!r} with your"
        f" {replaced}: remove that{advice}"
    )


@functools.lru_cache
def _warn_of_own_acquire(kind: Any) -> None:
    if all(kind.do_acquire is not base.do_acquire for base in _BASES):
        logger.warning("%s.do_acquire is never called: override acquire instead", kind.__name__)


def _keep(lease: Lease) -> None:
    with lease.session.runtime.mutex:
        _renewed.setdefault((lease.session, lease.holder.key, lease.holder.owner), set()).add(lease)
    lease.on_loss = lambda: _forget(lease)
    lease.keep_alive()


def _forget(lease: Lease) -> None:
    name = lease.session, lease.holder.key, lease.holder.owner
    with lease.session.runtime.mutex:
        lease.on_loss = None
        if others := _renewed.pop(name, set()) - {lease}:
            _renewed[name] = others
