"""The base class of `MultiLock` and `AsyncMultiLock`, which take single locks in a fixed order."""

import copy
import math
from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from typing import Any, ClassVar, NoReturn, Self

from .._adapter.library import Client
from .._adapter.quorum import Quorum
from .._errors import Deadlock, LockBusy
from .._lease.watch import postponing
from .._protocol.commands import Name
from .._protocol.constants import CANCELLATION_GRACE, GRACE
from .._protocol.settings import DEFAULT_KEEP, DEFAULT_TTL, check_name, check_try_wait
from .base import BaseLock, warn_of_late_release
from .entry import Entry
from .holds import Hold
from .key_functions import PLACEHOLDER
from .scopes import Owner

# The hold of each key, in the order of the keys.
Held = list[tuple[BaseLock, Hold]]


class BaseMultiLock:
    _lock_class: ClassVar[type[BaseLock]]
    _keys_function: Callable[..., object] | None = None

    def __init__(
        self,
        client: Client | Quorum,
        keys: Iterable[str | bytes] | Callable[..., Iterable[str | bytes]],
        *,
        ttl: float | timedelta = DEFAULT_TTL,
        wait: float | timedelta | None = None,
        keep: float | timedelta = DEFAULT_KEEP,
        owner: str | bytes | None = None,
        failover_timeout: float | timedelta | None = None,
        **refused: NoReturn,
    ) -> None:
        if refused:
            raise TypeError(
                f"{type(self).__name__} has no setting {', '.join(refused)}: it is exclusive and"
                " renewed, and takes only ttl, wait, keep, owner and failover_timeout"
            )

        def lock_of(key: Any) -> BaseLock:
            return self._lock_class(
                client,
                key,
                ttl=ttl,
                wait=wait,
                keep=keep,
                owner=owner,
                failover_timeout=failover_timeout,
            )

        # An enum class is both callable and iterable, and counts as a list of keys.
        if callable(keys) and not isinstance(keys, Iterable):
            self._keys_function = keys
            # This placeholder lock checks the settings, and refuses any use except as a decorator.
            self._set_locks([PLACEHOLDER], lambda _: lock_of(keys))
        else:
            self._set_locks(keys, lock_of)

    def _set_locks(self, keys: object, lock_of: Callable[[Any], BaseLock]) -> None:
        if isinstance(keys, Name) or not isinstance(keys, Iterable):
            raise TypeError(f"keys must be a list of keys, not {keys!r}")
        names: dict[Any, bytes] = {}
        for key in keys:
            encoded = _bytes_of(check_name("each key", key))
            names[encoded if isinstance(key, (bytearray, memoryview)) else key] = encoded
        if not names:
            raise ValueError("keys must have at least one key")
        locks = {encoded: lock_of(name) for name, encoded in names.items()}
        self._by_name = {name: locks[encoded] for name, encoded in names.items()}
        self._locks = [locks[encoded] for encoded in sorted(locks)]
        self._settings = self._locks[0]._settings

    def _for_call(self, arguments: tuple[object, ...], keywords: dict[str, object]) -> Self:
        """Returns the lock to use for one call of a decorated function."""
        if self._keys_function is None:
            return self
        lock = copy.copy(self)
        lock._keys_function = None
        lock._set_locks(self._keys_function(*arguments, **keywords), self._locks[0]._with_key)
        return lock

    @property
    def tokens(self) -> dict[str | bytes, int]:
        """The fencing token of each key."""
        return {name: lock.token for name, lock in self._by_name.items()}

    @property
    def held(self) -> bool:
        """Whether all keys are held, as far as this process knows without asking the server."""
        return all(lock.held for lock in self._locks)

    def check(self) -> None:
        """Raises `LockLost` unless all keys are held. It sends nothing, so call it often."""
        for lock in self._locks:
            lock.check()

    async def _try_acquire(self, wait: float | timedelta | None) -> bool:
        try:
            await self._acquire(check_try_wait(wait, self._settings))
        except Deadlock:
            raise
        except LockBusy:
            return False
        return True

    async def _acquire(self, wait: float, is_block: bool = False) -> Held:
        session, settings = self._locks[0]._session(), self._settings
        runtime = session.runtime
        deadline = runtime.now() + wait
        lost, settled_at, refusals = "", -math.inf, 0
        while True:
            outage = None
            try:
                return await _Round(self._locks, wait, deadline, is_block).run()
            except _EarlierKeyLost as loss:
                lost, outage = str(loss), loss.outage
                if settings.owner:
                    settled_at = runtime.now() + (settings.keep_ms + settings.ttl_ms) / 1000
            except Deadlock:
                # With a named owner, the server may still have a grant or queue entry from the
                # previous round, and report a false deadlock. Retry until those must have expired.
                if runtime.now() >= settled_at:
                    raise
                refusals += 1
                pause = session.transport.retry_pause(refusals)
                await runtime.sleep(max(min(pause, deadline - runtime.now()), 0))
            if runtime.now() >= deadline:
                raise outage or LockBusy(f"{lost} was lost before all keys were granted")

    def _releasable(self) -> Held:
        return [(lock, lock._holds.first(lock._holds.releasable())) for lock in self._locks]

    def _own(self) -> Held:
        return [(lock, hold) for lock in self._locks if (hold := lock._holds.own())]

    def _last_blocks(self) -> Held:
        return [(lock, lock._holds.last_block()) for lock in self._locks]

    async def _exit(self, blocks: Held, error: BaseException | None) -> None:
        for lock, block in blocks:
            lock._holds.drop_block(block)
        held = [(lock, lock._holds.end_block(block)) for lock, block in blocks]
        try:
            was_held = await release_all(held)
        except Exception as failure:
            if error is None or not warn_of_late_release(held[0][1].lease, failure):
                raise
        else:
            if not was_held and error is None:
                leases = [hold.lease for _, hold in held]
                lost = next((lease for lease in leases if lease.is_lost), leases[0])
                raise lost.loss_error(f"not all of {list(self._by_name)!r} were held to the end")


class _EarlierKeyLost(Exception):
    # The error that kept the key from being renewed, or None if the server said that the key is
    # gone. Only in the second case may the call report that the lock is busy.
    outage: Exception | None = None


class _Round:
    """One pass over the keys. It ends with all of them held, or with none."""

    def __init__(
        self, locks: Sequence[BaseLock], wait: float, deadline: float, is_block: bool
    ) -> None:
        self._locks = locks
        self._wait = wait
        self._deadline = deadline
        self._is_block = is_block
        self._session = locks[0]._session()
        self._earlier = [lock._holds.own() for lock in locks]
        self._held: Held = []
        self._entry: Entry | None = None
        self._loss: _EarlierKeyLost | None = None

    async def run(self) -> Held:
        try:
            owner = Owner()
            for lock in self._locks:
                await self._take(lock, owner)
            for _, hold in self._held:
                hold.lease.on_loss = None
                if not hold.lease.is_held:
                    raise _EarlierKeyLost(repr(hold.lease.holder.name))
            return self._held
        except GeneratorExit:
            raise
        except BaseException as error:
            await self._give_up(error)
            raise

    async def _take(self, lock: BaseLock, owner: Owner) -> None:
        settings = lock._settings.with_wait(self._wait)
        entry = self._entry = Entry(
            self._session, lock._waiters, lock._holds, settings, self._is_block
        )
        entry.join(owner, self._deadline, self._release_ahead)
        if self._loss:
            raise self._loss
        hold = await entry.run()
        self._held.append((lock, hold))
        hold.lease.on_loss = lambda: self._on_loss(settings.key)
        if not hold.lease.is_held:
            self._on_loss(settings.key)

    def _on_loss(self, key: Name) -> None:
        # If no time is left to start over, let the pending request finish. Its result shows whether
        # the lock is busy or the server is unreachable.
        if self._entry and self._session.runtime.now() < self._deadline:
            self._loss = _EarlierKeyLost(repr(key))
            self._entry.fail(self._loss)

    def _release_ahead(self) -> None:
        for lock, hold in self._held:
            hold.lease.release_ahead(lock._settings.failover_timeout)

    async def _give_up(self, error: BaseException) -> None:
        if isinstance(error, _EarlierKeyLost):
            error.outage = next(filter(None, (hold.lease.outage() for _, hold in self._held)), None)
        # A signal may have kept the last hold out of `_held`.
        held = [
            (lock, hold)
            for lock, earlier in zip(self._locks, self._earlier, strict=True)
            if (hold := lock._holds.own()) and hold is not earlier
        ]
        for lock, hold in held:
            lock._holds.drop_block(hold)
        left = self._deadline + self._locks[0]._settings.grace - self._session.runtime.now()
        patience = min(GRACE if isinstance(error, Exception) else CANCELLATION_GRACE, left)
        try:
            await release_all(held, max(patience, 0.0))
        except Exception as failure:
            # Ignore a failed release, because the caller needs the original error. A transient
            # failure is retried in the background.
            if not self._session.library.is_own(failure):
                raise


async def release_all(held: Held, patience: float | None = None) -> bool:
    """Releases all keys concurrently, and goes on with the others if one release fails."""
    if watches := [hold.lease.watch for _, hold in held if hold.lease.watch]:
        # The renewals of all keys stop at once, so one key's listener must not delay the others.
        with postponing(watches):
            return await _release_each(held, patience)
    return await _release_each(held, patience)


async def _release_each(held: Held, patience: float | None) -> bool:
    was_held, failures = True, []
    try:
        for lock, hold in held:
            if hold.lease.session.can_wait():
                lock._holds.forget(hold)
                hold.lease.release_ahead(lock._settings.failover_timeout)
        for lock, hold in held:
            try:
                was_held &= await lock._release_hold(hold, patience)
            except Exception as error:
                if not hold.lease.session.library.is_own(error):
                    raise
                failures.append(error)
        if failures:
            raise failures[0]
    except BaseException:
        abandon_all(held)
        raise
    return was_held


def abandon_all(held: Held) -> None:
    for lock, hold in held:
        lock._abandon(hold)


def _bytes_of(key: Name) -> bytes:
    if isinstance(key, (bytes, bytearray, memoryview)):
        return bytes(key)
    return (key if isinstance(key, str) else repr(key)).encode(errors="surrogatepass")
