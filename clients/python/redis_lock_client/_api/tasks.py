"""Locks for asyncio clients."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from datetime import timedelta
from typing import Any, Self

from .._acquire.waiters import waiters_of
from .._adapter.library import Client
from .._adapter.quorum import Quorum
from .._info import Grant, LockInfo
from .._lease import guards, inspection
from .._protocol.commands import Name
from .._protocol.settings import check_milliseconds
from .._runtime.tasks import AsyncioRuntime
from .._transport.session import session_of
from . import decorators
from .base import BaseLock
from .cancellation import Canceller
from .several import BaseMultiLock, release_all


class AsyncLock(BaseLock):
    """`Lock` for asyncio, with the same settings.

        async with AsyncLock(client, "lock:order:17") as lock:
            await ship(order, fence=lock.token)

    When the lock is lost, the work inside `async with` is cancelled at once, as by
    `asyncio.timeout`, and the block raises `LockLost`.
    """

    _runtime = AsyncioRuntime

    async def acquire(self) -> bool:
        """Waits for the lock and returns True, or raises a `LockError` such as `LockBusy`."""
        await self._acquire(self._settings)
        return True

    async def try_acquire(self, wait: float | timedelta | None = None) -> bool:
        """Tries to acquire the lock, and returns False if it is busy.

        It waits for `wait` seconds, by default for the lock's own `wait`. If neither is set, it
        does not wait.
        """
        return await self._try_acquire(wait)

    async def release(self) -> bool:
        """Releases the lock, and returns whether it was held to the end."""
        hold = self._hold_to_release()
        return hold is None or await self._release_hold(hold)

    async def extend(self, ttl: float | timedelta) -> None:
        """Makes the lease end `ttl` seconds from now. Later renewals use this `ttl` too."""
        await self._lease().extend(check_milliseconds("ttl", ttl))

    async def guard(self, command: str, *arguments: Name) -> Any:
        """Runs a Redis command only if the lock is still held, or raises `LockLost`."""
        return await guards.guard(self._client, self._lease(), (command, *arguments))

    async def export(self) -> str:
        """Stops holding the lock in this process, and returns a handle for `resume`.

        The lock stays taken on the server, but nothing renews it until it is resumed.
        """
        return await self._export()

    @classmethod
    async def resume(cls, client: Client | Quorum, handle: str | bytes) -> Self:
        """Takes over a lock from `export`, and returns it as a held lock object.

        Raises `LockLost` if the lock has ended meanwhile. Resume a handle only once.
        """
        return await cls._resume(client, handle)

    async def inspect(self) -> LockInfo:
        """Asks the server who holds the lock."""
        return await inspection.inspect(self._session(), self._settings.key)

    async def force_release(self, grant: Grant) -> bool:
        """Releases a grant that `inspect` returned, whoever holds it.

        Returns False if that grant has already ended.
        """
        return await inspection.force_release(self._session(), grant)

    def __call__[**P, T](
        self, function: Callable[P, Awaitable[T]]
    ) -> Callable[P, Coroutine[Any, Any, T]]:
        """As a decorator, runs each call of an async function under the lock."""
        return decorators.locked_async(self._for_call, function)

    async def __aenter__(self) -> Self:
        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("AsyncLock must be used inside a task")
        hold = await self._enter()
        # If this is a re-entry, an outer block has set `on_loss` already, and that block handles
        # the cancellation.
        if not hold.lease.on_loss:
            canceller = Canceller(task)
            hold.lease.on_loss = canceller.cancel
            hold.disarm = canceller.disarm
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        hold = self._holds.end_block(self._holds.last_block())
        if hold.disarm and hold.disarm() and isinstance(error, asyncio.CancelledError):
            error = None
        await self._exit(hold, error)


class AsyncMultiLock(BaseMultiLock):
    """`MultiLock` for asyncio. The loss of any key cancels the work inside `async with`."""

    _lock_class = AsyncLock

    async def acquire(self) -> bool:
        """Waits for all keys and returns True.

        If it raises, as with `LockBusy`, no key stays held.
        """
        await self._acquire(self._settings.wait)
        return True

    async def try_acquire(self, wait: float | timedelta | None = None) -> bool:
        """Tries to acquire all keys, and returns False if one is busy.

        It waits for `wait` seconds, by default for the lock's own `wait`. If neither is set, it
        does not wait.
        """
        return await self._try_acquire(wait)

    async def release(self) -> bool:
        """Releases all keys, and returns whether all were held to the end."""
        return await release_all(self._releasable())

    def __call__[**P, T](
        self, function: Callable[P, Awaitable[T]]
    ) -> Callable[P, Coroutine[Any, Any, T]]:
        """As a decorator, runs each call of an async function under the lock."""
        return decorators.locked_async(self._for_call, function)

    async def __aenter__(self) -> Self:
        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("AsyncMultiLock must be used inside a task")
        held = await self._acquire(self._settings.wait, is_block=True)
        canceller = Canceller(task)

        def cancel_once() -> None:
            for _, hold in held:
                hold.lease.on_loss = None
            canceller.cancel()

        for _, hold in held:
            hold.lease.on_loss, hold.disarm = cancel_once, canceller.disarm
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        blocks = self._last_blocks()
        disarm = blocks[0][1].disarm
        if disarm and disarm() and isinstance(error, asyncio.CancelledError):
            error = None
        await self._exit(blocks, error)


async def aclose(client: Client | Quorum) -> None:
    """Makes all current and future acquisitions through this asyncio client raise `LockClosed`.

    Locks that are held stay held until their release, and the client itself stays open.
    Waits up to a second for the listeners to get the pending events.
    """
    session = session_of(client, AsyncioRuntime)
    await waiters_of(client).close(session)
