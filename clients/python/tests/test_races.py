"""State that threads share. Each test holds one thread up between two steps while another acts."""

import threading
import time

import pytest
import redis

from redis_lock_client import Lock
from redis_lock_client._adapter.direct import DirectSocket
from testkit import wait_until
from testkit.proxy import Proxy

# A thread that is rightly kept out cannot be waited for, so it gets this long to get in.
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

        def preceded(*arguments):
            if actions:
                actions.pop()()
            return method(*arguments)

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
