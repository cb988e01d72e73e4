"""Classes for redis-py's `client.lock(name, lock_class=...)`.

They inherit the arguments, return values and exceptions of the installed redis-py, and replace its
polling and its scripts.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Literal

import redis.asyncio.lock
import redis.lock
from redis.exceptions import LockNotOwnedError

from ._protocol.settings import DEFAULT_TTL
from ._redis_py import Operations
from ._runtime.tasks import AsyncioRuntime
from ._runtime.threads import ThreadRuntime, run

__all__ = ["AsyncRedisPyLock", "RedisPyLock"]


@contextmanager
def _taking_token(local: Any) -> Iterator[bytes]:
    """Clears the token before a release, and puts it back if the release can be retried.

    Newer redis-py clears it after the reply. By then a waiter that shares the object may have
    the lock, and would be left without a token to release it.
    """
    token, local.token = local.token, None
    try:
        yield token
    except BaseException as error:
        if local.token is None and not isinstance(error, LockNotOwnedError):
            local.token = token
        raise


class RedisPyLock(redis.lock.Lock):
    """A `redis.lock.Lock` whose waiters get the lock in order of arrival, without polling."""

    # A lock without a `timeout` gets a lease of this many seconds, which is renewed until the
    # release.
    renewed_ttl: float = DEFAULT_TTL

    def register_scripts(self) -> None:
        """Does nothing, because this class uses the module's commands instead of Lua scripts."""

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: str | bytes | None = None,
    ) -> bool:
        return run(self._operations().acquire(sleep, blocking, blocking_timeout, token))

    def locked(self) -> bool:
        return run(self._operations().locked())

    def owned(self) -> bool:
        return run(self._operations().owned())

    def release(self) -> None:
        if self.local.token is None:
            super().release()  # Raises the installed version's error.
        else:
            with _taking_token(self.local) as token:
                self.do_release(token)

    def do_release(self, expected_token: str | bytes) -> None:
        run(self._operations().release(expected_token))

    def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        return run(self._operations().extend(additional_time, replace_ttl))

    def do_reacquire(self) -> Literal[True]:
        return run(self._operations().reacquire())

    def _operations(self) -> Operations:
        return Operations(self, ThreadRuntime)


class AsyncRedisPyLock(redis.asyncio.lock.Lock):
    """A `redis.asyncio.lock.Lock` whose waiters are served in order, without polling."""

    renewed_ttl: float = RedisPyLock.renewed_ttl

    def register_scripts(self) -> None:
        """Does nothing, because this class uses the module's commands instead of Lua scripts."""

    async def acquire(
        self,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: str | bytes | None = None,
        *,
        sleep: float | None = None,
    ) -> bool:
        return await self._operations().acquire(sleep, blocking, blocking_timeout, token)

    async def locked(self) -> bool:
        return await self._operations().locked()

    async def owned(self) -> bool:
        return await self._operations().owned()

    async def release(self) -> None:
        if self.local.token is None:
            await super().release()  # Raises the installed version's error.
        else:
            with _taking_token(self.local) as token:
                await self.do_release(token)

    async def do_release(self, expected_token: str | bytes) -> None:
        await self._operations().release(expected_token)

    async def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        return await self._operations().extend(additional_time, replace_ttl)

    async def do_reacquire(self) -> Literal[True]:
        return await self._operations().reacquire()

    def _operations(self) -> Operations:
        return Operations(self, AsyncioRuntime)
