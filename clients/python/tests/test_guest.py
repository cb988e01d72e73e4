"""Tests that the package does not disturb the application that uses it."""

import contextvars
import gc
import threading
import weakref

import redis
from redis.cache import CacheConfig

from redis_lock_client import Lock, close
from redis_lock_client._runtime.threads import start_thread
from testkit import Server, flavours, temporary, wait_until


def test_the_cache_of_the_client_outlasts_the_connections_of_the_package():
    with temporary(Server, flavour=flavours.newest("redis")) as server:
        client = redis.Redis(port=server.port, protocol=3, cache_config=CacheConfig())
        client.set("x", 1)
        client.get("x")
        with Lock(client, "k"):
            pass
        close(client)
        assert client.get_cache().size == 1


def test_nothing_keeps_a_client_alive_after_close(server):
    client = redis.Redis(port=server.port)
    with Lock(client, "k"):
        assert not Lock(client, "k").try_acquire(wait=0.05)
    close(client)
    pool = weakref.ref(client.connection_pool)
    del client
    wait_until("it is collected", lambda: gc.collect() >= 0 and not pool())


def test_a_background_thread_starts_without_the_variables_of_its_caller(monkeypatch):
    """Free-threaded Python gives a new thread the context variables that are set when `start` is
    called.
    """
    tenant, seen = contextvars.ContextVar("tenant"), {}
    tenant.set("shop")
    start = threading.Thread.start

    def recording(thread):
        seen[thread.name] = tenant.get(None)
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", recording)
    start_thread("probe", lambda: None)
    assert seen["probe"] is None
