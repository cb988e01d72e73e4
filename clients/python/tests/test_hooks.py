"""Tests that application code may use locks when one of the package's workers calls it."""

import threading

import pytest
import redis

from redis_lock_client import Lock, LockError
from testkit import wait_until


@pytest.fixture
def uses():
    return []


@pytest.fixture
def hook(server, uses):
    """Returns a hook that takes a lock twice when a worker calls it, and records whether that
    worked.
    """
    other = redis.Redis(port=server.port, db=1)

    def use_a_lock():
        if threading.current_thread() is threading.main_thread():
            return
        lock = Lock(other, f"hook{threading.get_ident()}", wait=0, failover_timeout=10)
        try:
            uses.append(all(lock.acquire() and lock.release() for _ in range(2)))
        except LockError as error:
            uses.append(error)

    return use_a_lock


def with_connect_function(port, hook):
    def on_connect(connection):
        hook()
        connection.on_connect()

    return redis.Redis(port=port, redis_connect_func=on_connect)


def with_connection_class(port, hook):
    class Connection(redis.Connection):
        def read_response(self, *arguments, **options):
            hook()
            return super().read_response(*arguments, **options)

    return redis.Redis(connection_pool=redis.ConnectionPool(Connection, port=port))


def with_subclass(port, hook):
    class Client(redis.Redis):
        def execute_command(self, *words, **options):
            hook()
            return super().execute_command(*words, **options)

    return Client(port=port)


@pytest.mark.parametrize("make", [with_connect_function, with_connection_class, with_subclass])
def test_a_hook_of_the_client_may_use_locks(server, hook, uses, make):
    lock = Lock(make(server.port, hook), "k", ttl=3, failover_timeout=10)
    lock.acquire()
    wait_until("a worker has called the hook", lambda: uses)
    lock.release()
    assert set(uses) == {True}


def test_a_call_beneath_the_lookup_that_it_needs_fails_at_once(server, hook, uses):
    refusals = []

    class Sentinel(redis.Sentinel):
        def discover_master(self, _name):
            hook()
            try:
                Lock(client, "nested", wait=0).acquire()
            except Exception as error:
                refusals.append(error)
            return "127.0.0.1", server.port

    client = Sentinel([("127.0.0.1", server.port)]).master_for("main")
    with Lock(client, "k", failover_timeout=10):
        pass
    assert set(uses) == {True}
    assert "cannot wait" in str(refusals[0])
