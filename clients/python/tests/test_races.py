"""State that threads share. Each test holds one thread up between two steps while another acts."""

import contextlib
import math
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from warm_up import open_one_connection

from redis_lock_client import Lock, LockError, LockLost
from redis_lock_client._adapter.connection import BlockingConnection
from redis_lock_client._adapter.direct import DirectSocket
from redis_lock_client._lease.lease import Lease
from redis_lock_client._protocol.request import Priority, Request
from redis_lock_client._transport import session
from redis_lock_client._transport.transport import Transport
from testkit import wait_until
from testkit.proxy import Proxy

# A test cannot wait for a thread that is correctly blocked. It gives the thread this many seconds
# to get through by mistake.
CHANCE = 0.2


@pytest.fixture
def proxy(server):
    proxy = Proxy(server)
    yield proxy
    proxy.stop()


@pytest.fixture
def before(monkeypatch):
    """Runs an action once, before the next call of a method."""

    def install(owner, name, action):
        method, actions = getattr(owner, name), [action]

        def preceded(*arguments, **options):
            if actions:
                actions.pop()()
            return method(*arguments, **options)

        monkeypatch.setattr(owner, name, preceded)
        return lambda: not actions

    return install


def idle_connections(lock):
    [idle] = lock._session().transport._idle.values()
    return [connection for connection, _ in idle.copy()]


def test_a_connection_that_comes_back_during_a_loan_is_not_lent_twice(server, proxy, before):
    client = redis.Redis("127.0.0.1", proxy.port)
    server.call("LOCK.ACQUIRE", "taken", "other", 60_000)
    with Lock(client, "renewed") as lock:
        stall = proxy.stall(b"LOCK.RENEW")
        renewal = threading.Thread(target=lock.extend, args=[30])
        renewal.start()
        stall.wait()
        # This opens a second connection, which the next try borrows.
        assert not Lock(client, "taken").try_acquire()
        has_run = before(DirectSocket, "is_usable", lambda: (stall.end(), time.sleep(CHANCE)))
        assert not Lock(client, "taken").try_acquire()
        assert has_run()
        renewal.join()
        wait_until("both are idle", lambda: len(idle_connections(lock)) == 2)
        assert len(set(idle_connections(lock))) == 2


def test_an_extension_waits_for_what_its_reply_does_to_the_lease(server, client, before):
    lock = Lock(client, "k")
    lock.acquire()
    server.call("DEL", "k")
    before(Transport, "drain_if_starved", lambda: wait_until("the reply is there", has_reply))
    has_reply = before(Lease, "_on_renewal", lambda: time.sleep(CHANCE))
    with pytest.raises(LockLost):
        lock.extend(60)


def test_a_request_that_is_over_keeps_its_outcome():
    given_up, answered = (Request(None, (), Priority.ACQUIRE, math.inf) for _ in range(2))
    given_up.cancel()
    answered.finish(1)
    for request in given_up, answered:
        request.finish(2)
    assert (given_up.has_reply, answered.reply) == (False, 1)


def test_threads_that_begin_at_once_share_a_session(client, monkeypatch):
    class Slow(dict):
        def __setitem__(self, key, value):
            time.sleep(CHANCE)
            super().__setitem__(key, value)

    monkeypatch.setattr(session._servers, "data", Slow())
    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(lambda _: Lock(client, "k")._session(), range(2))
    assert first is second


def test_the_later_of_two_releases_leaves_the_next_holder_alone(client):
    class Slow(dict):
        def __delitem__(self, key):
            if not has_looked.is_set():
                has_looked.set()
                time.sleep(CHANCE)
            super().__delitem__(key)

    lock, has_looked = Lock(client, "k"), threading.Event()
    lock._holds._slots = Slow()
    lock.acquire()
    with ThreadPoolExecutor(1) as pool:
        other = pool.submit(lock.release)
        has_looked.wait()
        with contextlib.suppress(LockError):
            lock.release()
        lock.acquire()
        other.result()
    assert lock.release()


def fail_over(lock):
    lock._session().transport._topology.epoch += 1


def test_a_caller_sends_nothing_over_a_connection_from_before_a_failover(client, before):
    with Lock(client, "first") as lock:
        pass
    fail_over(lock)
    has_sent = before(DirectSocket, "ask", lambda: None)
    former = idle_connections(lock)
    assert lock.try_acquire()
    assert not has_sent()
    assert former != idle_connections(lock)


def test_a_connection_that_opens_during_a_failover_is_not_kept(client, before):
    lock = Lock(client, "k")
    before(BlockingConnection, "open", lambda: (fail_over(lock), lock.inspect()))
    lock.acquire()
    [lane] = lock._session().transport._own_lanes
    wait_until("both workers are done", lambda: not lane._busy)
    assert len(idle_connections(lock)) == 1


@pytest.mark.parametrize("delay", [0, 0.06], ids=["quick", "slow"])
def test_a_connection_that_is_lent_during_a_failover_is_not_kept(proxy, before, delay):
    lock = open_one_connection(redis.Redis("127.0.0.1", proxy.port))
    proxy.delay = delay
    has_sent = before(DirectSocket, "ask", lambda: fail_over(lock))
    lock.acquire()
    assert has_sent()
    assert idle_connections(lock) == []


@pytest.mark.parametrize("is_near", [False, True])
def test_a_lent_connection_is_not_idle_for_a_second_caller(server, client, before, is_near):
    def meanwhile():
        assert idle_connections(lock) == []
        # The first try opens a connection, and the second finds it idle and sends directly.
        has_sent = before(DirectSocket, "ask", lambda: None)
        for _ in range(2):
            assert not Lock(client, "taken").try_acquire()
        seen.append(has_sent())

    seen = []
    server.call("LOCK.ACQUIRE", "taken", "other", 60_000)
    lock = open_one_connection(client)
    lock._session().transport._own_lanes[0]._is_near = is_near
    before(DirectSocket, "ask", meanwhile)
    assert lock.try_acquire()
    assert seen == [is_near]
