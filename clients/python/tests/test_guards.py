"""Guarded writes are sent once, so they must not be sent over a connection that has ended."""

import asyncio
import contextlib
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio
from streams import streamed_client
from warm_up import open_one_connection

from redis_lock_client import AsyncLock, Lock, LockLost
from redis_lock_client._adapter.connection import Connection
from redis_lock_client._adapter.direct import DirectSocket, _has_hung_up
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


@pytest.mark.skipif(sys.platform != "linux", reason="needs POLLRDHUP")
def test_a_pushed_message_is_not_taken_for_a_closed_connection():
    ours, servers = socket.socketpair()
    with ours, servers:
        servers.sendall(b">1\r\n+invalidate\r\n")
        assert not _has_hung_up(ours)
        servers.shutdown(socket.SHUT_WR)
        assert _has_hung_up(ours)


def test_a_transport_without_a_socket_keeps_its_connection():
    def on_command(stream, _, reply):
        streams.add(stream)
        reply.set_result(1)

    async def main():
        async with AsyncLock(streamed_client(on_command, is_direct=True), "k") as lock:
            assert await lock.guard("INCR", "n") == 1

    streams = set()
    asyncio.run(main())
    assert len(streams) == 1


@kinds
def test_the_check_for_a_closed_connection_is_one_poll(server, holding, monkeypatch):
    async def main():
        async with holding(server.port) as guard:
            monkeypatch.setattr(Connection, "poll", lambda *_: polls.append(1))
            assert await guard("INCR", "n") == 1

    polls = []
    asyncio.run(main())
    assert not polls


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


def test_a_signal_during_an_acquisition_fails_no_queued_write(server, client, monkeypatch):
    def interrupt(*_):
        # Queue the write, and leave it to the worker that takes over this connection.
        patch.setattr(Lane, "_start_if_needed", lambda _: None)
        writes.append(pool.submit(held.guard, "INCR", "n"))
        wait_until("it is queued", lambda: any(lane.has_requests for lane in lanes))
        raise KeyboardInterrupt

    def finish(self, finish=DirectSocket.finish):
        patch.undo()
        return finish(self)

    writes = []
    # Keep a busy machine from handing a request to a worker.
    monkeypatch.setattr("redis_lock_client._adapter.direct.DIRECT_WAIT", 1.0)
    open_one_connection(client)
    with Lock(client, "held") as held, ThreadPoolExecutor(1) as pool:
        lanes = held._session().transport._own_lanes
        with monkeypatch.context() as patch:
            patch.setattr(DirectSocket, "ask", interrupt)
            patch.setattr(DirectSocket, "finish", finish)
            with pytest.raises(KeyboardInterrupt):
                Lock(client, "other").acquire()
            assert writes[0].result() == 1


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
