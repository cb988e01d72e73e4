"""Guarded writes are sent once, so they must not be sent over a connection that has ended."""

import asyncio
import contextlib

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockLost
from testkit.proxy import Proxy


@contextlib.asynccontextmanager
async def blocking(port):
    with Lock(redis.Redis(port=port), "k") as lock:
        yield lambda *command: asyncio.to_thread(lock.guard, *command)


@contextlib.asynccontextmanager
async def in_asyncio(port):
    async with redis.asyncio.Redis(port=port) as client, AsyncLock(client, "k") as lock:
        yield lock.guard


kinds = pytest.mark.parametrize("holding", [blocking, in_asyncio])


@kinds
def test_the_first_write_after_a_restart_runs(server, holding):
    def restart():
        server.shut_down()
        server.start_again()

    async def main():
        async with holding(server.port) as guard:
            assert await guard("INCR", "n") == 1
            await asyncio.to_thread(restart)
            assert await guard("INCR", "n") == 2

    asyncio.run(main())


@kinds
def test_writes_share_their_connection(server, holding):
    def opened():
        return int(server.info("stats")["total_connections_received"])

    async def main():
        async with holding(server.port) as guard:
            before = opened()
            assert [await guard("INCR", "n") for _ in range(50)] == list(range(1, 51))
            assert opened() - before <= 1

    asyncio.run(main())


@kinds
def test_the_lock_is_free_when_a_block_ends_with_restarted(server, holding):
    async def main():
        with pytest.raises(LockLost, match="the server has restarted"):
            async with holding(proxy.port) as guard:
                proxy.delay = 0.05
                await guard("INCRBY", "n", 4711)
        assert not server.call("EXISTS", "k")

    proxy = Proxy(server)
    proxy.replace(b":4711\r\n", b"-RESTARTED earlier guarded writes may be lost\r\n")
    try:
        asyncio.run(main())
    finally:
        proxy.stop()
