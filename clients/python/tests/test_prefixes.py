"""Clients that change keys must lock the key that their own commands reach."""

import asyncio
import functools
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockClosed, close

local = threading.local()


def prefixing(method):
    @functools.wraps(method)
    def wrapper(self, name, *arguments, **options):
        if "LOCK." in str(name):
            arguments = (getattr(local, "prefix", "") + arguments[0], *arguments[1:])
        return method(self, name, *arguments, **options)

    return wrapper


@pytest.fixture(autouse=True)
def prefix():
    local.prefix = "shop:"


@pytest.mark.parametrize(
    ("kind", "method"), [(redis.Redis, "execute_command"), (redis.Connection, "send_command")]
)
def test_a_patched_class_adds_its_prefix(server, client, monkeypatch, kind, method):
    with Lock(client, "before the patch"):
        pass
    monkeypatch.setattr(kind, method, prefixing(getattr(kind, method)))
    with Lock(client, "k"):
        assert server.call("EXISTS", "shop:k")


@pytest.mark.parametrize("autospec", [None, True])
def test_a_mock_on_a_used_client_sees_requests_until_it_is_removed(client, autospec):
    def names_sent():
        with Lock(client, "k", failover_timeout=20):
            pass
        return [call.args[0] for call in spy.call_args_list if "LOCK." in call.args[0]]

    with Lock(client, "before the mock", failover_timeout=20):
        pass
    original = client.execute_command
    with mock.patch.object(
        client, "execute_command", autospec=autospec, side_effect=original
    ) as spy:
        assert names_sent() == ["LOCK.ACQUIRE", "LOCK.RELEASE"]
    spy.reset_mock()
    assert names_sent() == []


def test_a_patched_asyncio_class_adds_its_prefix(server, monkeypatch):
    kind = redis.asyncio.Redis
    monkeypatch.setattr(kind, "execute_command", prefixing(kind.execute_command))

    async def main():
        async with kind(port=server.port) as client, AsyncLock(client, "k"):
            assert server.call("EXISTS", "shop:k")

    asyncio.run(main())


def test_a_thread_local_prefix_holds_through_waiting_and_retries(server):
    class Flaky(redis.Redis):
        calls = 0

        @prefixing
        def execute_command(self, *arguments, **options):
            self.calls += 1
            if self.calls % 2:
                raise redis.ConnectionError
            return super().execute_command(*arguments, **options)

    server.call("LOCK.ACQUIRE", "shop:k", "other", 500)
    with Lock(Flaky(port=server.port), "k", wait=30) as lock:
        assert server.lock("shop:k")["token"] == lock.token
    assert not server.call("EXISTS", "shop:k", "k")


def test_closing_ends_the_retries_of_a_caller(client):
    has_tried = threading.Event()

    def refuse(*_):
        has_tried.set()
        raise redis.ConnectionError

    client.execute_command = refuse
    with ThreadPoolExecutor() as threads:
        waiter = threads.submit(Lock(client, "k", wait=30).acquire)
        assert has_tried.wait(20)
        close(client)
        assert isinstance(waiter.exception(20), LockClosed)


def test_a_blocking_pool_of_one_keeps_its_selected_database(server):
    pool = redis.BlockingConnectionPool(port=server.port, max_connections=1)
    client = redis.Redis(connection_pool=pool)
    client.select(2)
    with Lock(client, "k"):
        assert list(server.info("keyspace")) == ["db2"]
