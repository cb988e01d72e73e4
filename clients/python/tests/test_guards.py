"""Guarded writes are sent once, so they must not be sent over a connection that has ended."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockLost
from redis_lock_client._adapter import direct
from redis_lock_client._transport.lane import Lane
from testkit import wait_until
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
def test_a_write_notices_a_closed_connection_before_the_event_loop_does(server, holding):
    async def main():
        async with holding(server.port) as guard:
            assert await guard("INCR", "n") == 1
            assert server.call("CLIENT", "KILL", "TYPE", "normal")
            assert await guard("INCR", "n") == 2

    asyncio.run(main())


@pytest.fixture
def workers(monkeypatch):
    """Records the requests that a worker sends, or whose reply it reads."""
    done = []
    take_batch, finish_loan = Lane._take_batch, Lane._finish_loan

    def taking(self):
        batch = take_batch(self)
        done.extend(each.command for each in batch)
        return batch

    def finishing(self, loan, outcomes):
        done.append(loan.request.command)
        return finish_loan(self, loan, outcomes)

    monkeypatch.setattr(Lane, "_take_batch", taking)
    monkeypatch.setattr(Lane, "_finish_loan", finishing)
    # Keep a busy machine from handing a request to a worker.
    monkeypatch.setattr(direct, "DIRECT_WAIT", 1.5)
    return done


def test_short_writes_of_a_thread_need_no_worker(client, workers):
    with Lock(client, "k") as lock:
        # A worker sends a client's first write.
        lock.guard("SET", "other", 0)
        for number in range(1, 11):
            assert lock.guard("INCR", "counted") == number
            assert lock.guard("SET", "counted", number) == b"OK"
            assert lock.guard("SET", "counted", 0, "NX") is None
    assert not [each for each in workers if b"counted" in each]


def test_the_writes_of_one_turn_of_a_loop_keep_their_order(server):
    async def main():
        async with in_asyncio(proxy.port) as guard:
            await guard("SET", "other", 0)
            stall = proxy.stall(b"first")
            writes = asyncio.gather(guard("RPUSH", "l", "first"), guard("RPUSH", "l", "second"))
            await asyncio.to_thread(stall.wait)
            # The second write is held back too, since it has the same connection.
            await asyncio.wait([writes], timeout=0.2)
            stall.end()
            assert await writes == [1, 2]

    proxy = Proxy(server)
    try:
        asyncio.run(main())
    finally:
        proxy.stop()


def test_a_signal_during_one_write_fails_no_other(server, client, monkeypatch):
    def interrupt(_):
        # Queue the other write, and leave it to the worker that takes over this connection.
        patch.setattr(Lane, "_start_if_needed", lambda _: None)
        patch.setattr(direct.DirectSocket, "can_guard", lambda _: False)
        writes.append(pool.submit(other.guard, "INCR", "other"))
        wait_until("it is queued", lambda: writes[0].done() or any(x.has_requests for x in lanes))
        raise KeyboardInterrupt

    writes = []
    with Lock(client, "a") as lock, Lock(client, "b") as other, ThreadPoolExecutor(1) as pool:
        lock.guard("SET", "n", 0)
        lanes = lock._session().transport._own_lanes
        with monkeypatch.context() as patch:
            patch.setattr(direct.DirectSocket, "_peek", interrupt)
            with pytest.raises(KeyboardInterrupt):
                lock.guard("INCR", "n")
            assert writes[0].result() == 1
    assert server.call("MGET", "n", "other") == [b"1", b"1"]


@kinds
@pytest.mark.parametrize("delay", [0, 0.1], ids=["near", "distant"])
def test_every_kind_of_reply_reaches_its_own_caller(server, holding, delay):
    long = ":1\r\n" * 100_000
    server.call("SET", "long", long)

    async def main():
        async with holding(proxy.port) as guard:
            proxy.delay, before = delay, server.info("stats")["total_connections_received"]
            assert await guard("RPUSH", "list", "é", "", "+OK\r\n") == 3
            assert await guard("LRANGE", "list", 0, -1) == ["é".encode(), b"", b"+OK\r\n"]
            assert await guard("TYPE", "list") == b"list"
            with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
                await guard("INCR", "list")
            assert await guard("DECR", "n") == -1
            proxy.delay = 0
            assert await guard("GETDEL", "long") == long.encode()
            assert await guard("SET", "long", long) == b"OK"
            assert await guard("RPUSH", "list", *[""] * 50_000) == 50_003
            assert server.info("stats")["total_connections_received"] == before

    proxy = Proxy(server)
    try:
        asyncio.run(main())
    finally:
        proxy.stop()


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
