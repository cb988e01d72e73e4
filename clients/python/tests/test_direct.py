"""Tests the direct path, on which a caller sends its own request, and each way that a worker takes
over.
"""

import asyncio
import collections
import contextlib
import math
import os
import select
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import gevent.socket
import pytest
import redis
import redis.asyncio
from warm_up import open_one_connection

from redis_lock_client import AsyncLock, Lock, LockBusy
from redis_lock_client._adapter import direct
from redis_lock_client._transport import lane
from redis_lock_client._transport.lane import Lane
from redis_lock_client._transport.transport import Transport
from testkit import wait_until
from testkit.proxy import Proxy
from testkit.server import temporary
from testkit.tls import TlsServer


class Caller:
    """Acquires and releases a lock with threads, or on an event loop that keeps running."""

    def __init__(self, loop):
        self.loop = loop
        self.module = redis.asyncio if loop else redis

    def connect(self, port, **settings):
        self.client = self.module.Redis(host="127.0.0.1", port=port, **settings)
        # Take a first lock, so that a worker opens the connection that later requests use directly.
        if self.loop:
            self.lock()
        else:
            open_one_connection(self.client)

    def lock(self, key="k", wait=20, **settings):
        async def main():
            async with AsyncLock(self.client, key, wait=wait, **settings) as lock:
                return lock.token

        if self.loop:
            return asyncio.run_coroutine_threadsafe(main(), self.loop).result(30)
        with Lock(self.client, key, wait=wait, **settings) as lock:
            return lock.token


@pytest.fixture(params=["threads", "asyncio"])
def caller(request):
    if request.param == "threads":
        yield Caller(None)
        return
    loop, stop = asyncio.new_event_loop(), asyncio.Event()

    def run():
        loop.run_until_complete(stop.wait())
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()

    thread = threading.Thread(target=run)
    thread.start()
    yield Caller(loop)
    loop.call_soon_threadsafe(stop.set)
    thread.join()


@pytest.fixture
def proxy(server):
    proxy = Proxy(server)
    yield proxy
    proxy.stop()


@pytest.fixture
def workers(monkeypatch):
    """Records the workers' calls by server port, because workers of earlier tests may still be
    retrying.
    """
    done = collections.defaultdict(list)

    def record(name):
        method = getattr(Lane, name)

        def recording(self, *arguments):
            done[self._topology._options.get("port")].append(name)
            return method(self, *arguments)

        monkeypatch.setattr(Lane, name, recording)

    record("_send_pipeline")
    record("_finish_loan")
    return done


@pytest.fixture
def patient(monkeypatch):
    """Raises the time after which a worker takes over, so that a busy machine does not trigger
    that.
    """
    monkeypatch.setattr(direct, "DIRECT_WAIT", 1.0)


def connections(server):
    return int(server.info("stats")["total_connections_received"])


def test_a_free_lock_needs_no_worker(server, caller, workers, patient):
    caller.connect(server.port)
    workers.clear()
    tokens = [caller.lock(f"é{number}") for number in range(20)]
    assert tokens == sorted(set(tokens))
    # With asyncio, the timer may hand over a request.
    assert "_send_pipeline" not in workers[server.port]
    assert len(workers[server.port]) <= 1
    assert server.call("KEYS", "*") == []


@pytest.fixture
def stalled_try(server, proxy, monkeypatch):
    """Starts a try of a held lock. The proxy holds it back, and no worker takes it over."""
    monkeypatch.setattr(direct, "DIRECT_WAIT", 60.0)
    stalls = []

    def start(caller):
        key = f"taken:{len(stalls)}:"
        server.call("LOCK.ACQUIRE", key, "other", 60_000)
        stalls.append(stall := proxy.stall(key.encode()))
        outcome = pool.submit(caller.lock, key, wait=0, failover_timeout=20)
        stall.wait()

        def finish():
            stall.end()
            assert isinstance(outcome.exception(), LockBusy)

        return finish

    with ThreadPoolExecutor(3) as pool:
        yield start
        for stall in stalls:
            stall.end()


def open_three_connections(caller, proxy, stalled_try):
    caller.connect(proxy.port)
    for finish in [stalled_try(caller) for _ in range(3)]:
        finish()
    caller.lock()


@pytest.mark.parametrize(("near", "loans"), [(math.inf, 3), (0, 1)], ids=["near", "distant"])
def test_several_callers_send_by_themselves_only_to_a_near_server(
    proxy, caller, stalled_try, monkeypatch, near, loans
):
    monkeypatch.setattr(lane, "NEAR", near)
    open_three_connections(caller, proxy, stalled_try)
    ended, end_loan = [], Lane._end_loan

    def recording(self, loan, reply):
        ended.append(loan.sender)
        end_loan(self, loan, reply)

    monkeypatch.setattr(Lane, "_end_loan", recording)
    for finish in [stalled_try(caller) for _ in range(3)]:
        finish()
    assert len(ended) == len(set(ended)) == loans


def test_a_near_server_counts_as_distant_after_eight_slow_replies_in_a_row(
    server, client, monkeypatch
):
    def is_near_after(replies, near):
        monkeypatch.setattr(lane, "NEAR", near)
        for _ in range(replies):
            assert not lock.try_acquire()
        return session.transport._own_lanes[0]._is_near

    server.call("LOCK.ACQUIRE", "taken", "other", 60_000)
    lock = Lock(client, "taken", failover_timeout=20)
    session = lock._session()
    # A worker sends the first try, and opens the connection.
    assert not is_near_after(2, near=0)
    for _ in range(2):
        assert is_near_after(1, near=math.inf)
        assert is_near_after(7, near=0)
    assert not is_near_after(1, near=0)


def test_a_reply_that_is_left_to_a_worker_does_not_make_a_server_near(server, client, monkeypatch):
    server.call("LOCK.ACQUIRE", "taken", "other", 60_000)
    lock = Lock(client, "taken", failover_timeout=20)
    # A worker sends the first try, and opens the connection.
    assert not lock.try_acquire()
    monkeypatch.setattr(lane, "NEAR", math.inf)
    replies = [direct.UNREAD]
    monkeypatch.setattr(direct, "_number_or_nil", lambda line: replies.pop() if replies else None)
    assert not lock.try_acquire()
    assert not lock._session().transport._own_lanes[0]._is_near


@pytest.mark.parametrize(
    ("caller", "is_starved"),
    [("threads", False), ("asyncio", False), ("threads", True)],
    ids=["threads", "asyncio", "no thread can start"],
    indirect=["caller"],
)
def test_a_fourth_caller_gets_the_first_connection_that_comes_back(
    server, proxy, caller, stalled_try, monkeypatch, is_starved
):
    monkeypatch.setattr(lane, "NEAR", math.inf)
    open_three_connections(caller, proxy, stalled_try)
    if is_starved:
        runtime = Lock(caller.client, "k")._session().runtime
        monkeypatch.setattr(runtime, "start", lambda job: None)
        monkeypatch.setattr(runtime, "is_starved", lambda: True)
    before, has_queued, drain = connections(server), threading.Event(), Transport.drain_if_starved
    first, *others = [stalled_try(caller) for _ in range(3)]

    async def noting(transport):
        await drain(transport)
        has_queued.set()

    monkeypatch.setattr(Transport, "drain_if_starved", noting)
    with ThreadPoolExecutor(1) as pool:
        fourth = pool.submit(caller.lock)
        assert has_queued.wait(20)
        assert not server.call("EXISTS", "k")
        first()
        assert fourth.result()
    for finish in others:
        finish()
    assert connections(server) == before


def test_a_silent_connection_does_not_hold_up_a_slow_reply(proxy):
    async def main():
        client = redis.asyncio.Redis(host="127.0.0.1", port=proxy.port)
        async with AsyncLock(client, "k") as lock:
            # The stalled extension occupies one connection, so that the next lock opens a second
            # one.
            stall = proxy.stall(b"LOCK.RENEW")
            extension = asyncio.create_task(lock.extend(30))
            await asyncio.to_thread(stall.wait)
            assert await AsyncLock(client, "other", renew=False).try_acquire()
            stall.end()
            await extension
        # Let the direct path's timers for the requests so far expire.
        await asyncio.sleep(direct.DIRECT_WAIT)
        lock._session().transport._own_lanes[0]._is_near = True
        sent, silent, slow = proxy.record(), proxy.stall(b"silent"), proxy.stall(b"slow")
        first, second = (
            asyncio.create_task(AsyncLock(client, key, renew=False).acquire())
            for key in ("silent", "slow")
        )
        await asyncio.sleep(0)
        # Block the loop, so that both timers fire in one turn and both replies are left to workers.
        time.sleep(2 * direct.DIRECT_WAIT)
        await asyncio.sleep(direct.DIRECT_WAIT)
        slow.end()
        await second
        silent.end()
        await first
        # The slow reply was read before the other request timed out.
        assert sent.count(b"silent") == 1

    asyncio.run(main())


def test_slow_replies_cost_no_connection(server, proxy, caller, workers):
    caller.connect(proxy.port)
    before, proxy.delay = connections(server), 0.06
    workers.clear()
    assert caller.lock() < caller.lock()
    assert set(workers[proxy.port]) == {"_finish_loan"}
    assert connections(server) == before


def test_a_silent_connection_is_left(server, proxy, caller):
    caller.connect(proxy.port)
    before = connections(server)
    proxy.stall(b"LOCK.ACQUIRE")
    assert caller.lock()
    assert server.call("KEYS", "*") == []
    assert connections(server) == before + 1


def test_an_error_reply_costs_no_connection(server, caller, workers):
    caller.connect(server.port)
    server.call("LOCK.ACQUIRE", "taken", "other", 60_000)
    server.call("ACL", "SETUSER", "default", "resetkeys", "~taken")
    before = connections(server)
    with pytest.raises(redis.ResponseError, match="(?i)permission"):
        caller.lock("forbidden")
    with pytest.raises(LockBusy):
        caller.lock("taken", wait=0)
    assert "_finish_loan" in workers[server.port]
    assert connections(server) == before


@pytest.mark.parametrize("cut", [1, 3, -1])
def test_half_a_reply_is_completed(server, proxy, caller, monkeypatch, cut):
    caller.connect(proxy.port)
    before, send = connections(server), socket.socket.sendall

    def send_in_halves(self, data):
        if data.startswith(b":") and self.getsockname()[1] == proxy.port:
            send(self, data[:cut])
            time.sleep(0.02)
            data = data[cut:]
        send(self, data)

    monkeypatch.setattr(socket.socket, "sendall", send_in_halves)
    first = caller.lock()
    assert first < caller.lock() < server.call("LOCK.ACQUIRE", "k", "other", 100)
    assert connections(server) == before


def test_tls_and_a_password_that_rotates(caller, workers):
    class Passwords(redis.CredentialProvider):
        current = TlsServer.password

        def get_credentials(self):
            return (self.current,)

    with temporary(TlsServer) as server:
        passwords = Passwords()
        tls = {"ssl": True, "ssl_ca_certs": server.tls_ca}
        caller.connect(server.tls_port, credential_provider=passwords, **tls)
        passwords.current = "another"
        server.call("CONFIG", "SET", "requirepass", passwords.current)
        assert server.call("CLIENT", "KILL", "TYPE", "normal") == 1
        assert caller.lock()
        workers.clear()
        assert caller.lock()
        server.call("CLIENT", "PAUSE", 500)
        assert caller.lock()
        assert set(workers[server.tls_port]) == {"_finish_loan"}


def test_a_hook_in_the_connection_sees_each_request(server, caller, monkeypatch):
    caller.connect(server.port)
    kind, seen = caller.module.Connection, []
    send = kind.send_packed_command

    def hook(self, command):
        seen.append(b"".join(command).split()[2])
        return send(self, command)

    monkeypatch.setattr(kind, "send_packed_command", hook)
    caller.lock()
    assert seen == [b"LOCK.ACQUIRE", b"LOCK.RELEASE"]


def test_workers_send_where_a_name_is_missing(server, client, workers, monkeypatch):
    monkeypatch.delattr(select, "poll")
    # Workers send the first lock's requests in any case.
    for _ in range(2):
        workers.clear()
        open_one_connection(client)
    assert workers[server.port] == ["_send_pipeline"] * 2


def test_no_caller_blocks_on_a_socket_of_gevent(server, monkeypatch):
    monkeypatch.setattr(socket, "socket", gevent.socket.socket)
    connection = redis.Connection(port=server.port)
    connection.connect()
    assert not direct.DirectSocket.suits(connection)
    connection.disconnect()


def test_a_long_key(server, caller):
    caller.connect(server.port)
    assert caller.lock("k" * 5_000_000)


@pytest.mark.parametrize("error", [KeyboardInterrupt, TimeoutError, BlockingIOError])
def test_a_signal_during_the_wait_reaches_the_caller(server, proxy, patient, error):
    def interrupt(*_):
        stall.end()
        raise error

    def send():
        stall.wait()
        # Give the caller time to get from sending the request to waiting for its reply.
        time.sleep(0.05)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    caller = Caller(None)
    caller.connect(proxy.port)
    stall = proxy.stall(b"^:")
    before = signal.signal(signal.SIGUSR1, interrupt)
    threading.Thread(target=send).start()
    try:
        with pytest.raises(error):
            caller.lock()
    finally:
        signal.signal(signal.SIGUSR1, before)
    wait_until("the grant is released", lambda: not server.call("EXISTS", "k"))
    assert caller.lock(wait=0)


def test_a_cancelled_caller_leaves_its_reply_to_no_other(server, proxy):
    async def main():
        client = redis.asyncio.Redis(host="127.0.0.1", port=proxy.port)
        async with AsyncLock(client, "k"):
            proxy.delay = 0.01
        cancelled = asyncio.create_task(AsyncLock(client, "free").acquire())
        await asyncio.sleep(0)
        cancelled.cancel()
        assert not await AsyncLock(client, "taken").try_acquire()
        with contextlib.suppress(asyncio.CancelledError):
            await cancelled
        await asyncio.to_thread(wait_until, "it is free", lambda: not server.call("EXISTS", "free"))

    server.call("LOCK.ACQUIRE", "taken", "other", 60_000)
    asyncio.run(main())


@pytest.mark.filterwarnings("ignore:.*multi-threaded")
def test_a_forked_child_has_a_connection_of_its_own(server):
    caller = Caller(None)
    caller.connect(server.port)
    before = connections(server)
    if (child := os.fork()) == 0:
        try:
            os._exit(not caller.lock())
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0
    assert caller.lock(wait=0)
    assert connections(server) == before + 1
