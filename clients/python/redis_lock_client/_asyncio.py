"""Locks for asyncio clients."""

import asyncio
from typing import TypeVar

from ._asyncio_runtime import AsyncioRuntime
from ._cancellation import Canceller
from ._library import Client
from ._link import link_of
from ._lock import BaseLock
from ._waiters import waiters_of

Self = TypeVar("Self", bound="AsyncLock")


class AsyncLock(BaseLock):
    """`Lock` for asyncio, with the same settings.

        async with AsyncLock(client, "order:17") as lock:
            await ship(order, fence=lock.token)

    When the lock is lost, the work inside `async with` is cancelled at once, as by
    `asyncio.timeout`, and the block raises `LockLost`.
    """

    _runtime = AsyncioRuntime

    async def acquire(self) -> bool:
        """Waits for the lock and returns True, or raises a `LockError` such as `LockBusy`."""
        await self._acquire(is_block=False)
        return True

    async def release(self) -> bool:
        """Releases the lock, and returns whether it was held to the end."""
        return await self._release()

    async def __aenter__(self: Self) -> Self:
        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("AsyncLock must be used inside a task")
        hold = await self._acquire(is_block=True)
        canceller = Canceller(task)
        hold.lease.on_loss = canceller.cancel
        hold.disarm = canceller.disarm
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        hold = self._end_block()
        if hold.disarm and hold.disarm() and isinstance(error, asyncio.CancelledError):
            error = None
        await self._exit(hold, error)


async def aclose(client: Client) -> None:
    """`close` for an asyncio client."""
    link = link_of(client, AsyncioRuntime)
    await waiters_of(client).close(link)
