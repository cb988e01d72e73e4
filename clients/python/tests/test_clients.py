"""The clients and settings that applications pass."""

import asyncio
import contextvars
import math
import pickle
from datetime import timedelta

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockClosed, LockError, close
from testkit import wait_until
from testkit.server import SocketServer, temporary

tenant = contextvars.ContextVar("tenant")


class Prefixing:
    def execute_command(self, name, key, *arguments, **options):
        return super().execute_command(name, f"{tenant.get()}:{key}", *arguments, **options)


def wait_for_renewal(server, key):
    granted = server.call("PEXPIRETIME", key)
    wait_until("the lease is renewed", lambda: server.call("PEXPIRETIME", key) > granted)


def test_times_can_be_timedeltas(server, client):
    with Lock(client, "k", ttl=timedelta(hours=1), wait=timedelta.max, keep=timedelta(seconds=5)):
        assert 3_000_000 < server.lock("k")["ttl"] <= 3_600_000


@pytest.mark.parametrize(
    ("setting", "value", "unit"),
    [
        ("ttl", "30", "seconds"),
        ("ttl", None, "seconds"),
        ("ttl", math.inf, "seconds"),
        ("keep", math.nan, "seconds"),
        ("wait", math.nan, "seconds"),
        ("wait", timedelta(seconds=-1), "seconds"),
        ("failover_timeout", -1, "seconds"),
        ("limit", 1.5, "holder"),
        ("shared", "false", "True or False"),
        ("limit", 0, "holder"),
        ("owner", ["me"], "str"),
        ("key", None, "str"),
    ],
)
def test_a_bad_setting_is_named_with_its_unit(setting, value, unit):
    with pytest.raises((TypeError, ValueError), match=f"^{setting} .*{unit}"):
        Lock(redis.Redis(), **{"key": "k", setting: value})


def test_a_pipeline_is_refused():
    for lock, module in (Lock, redis), (AsyncLock, redis.asyncio):
        with pytest.raises(TypeError, match="pipeline"):
            lock(module.Redis().pipeline(), "k")


@pytest.mark.parametrize("reply", [True, b"QUEUED", -1, 1.5, [1]])
def test_only_an_integer_is_a_token(client, reply):
    client.execute_command = lambda *_: reply
    with pytest.raises(LockError, match="unexpected reply"):
        Lock(client, "k").acquire()


def test_the_database_and_the_encoding_are_those_of_the_client(server, client):
    selected = redis.Redis(port=server.port, single_connection_client=True)
    selected.select(2)
    others = redis.Redis(port=server.port, db=1), redis.Redis(port=server.port, encoding="latin-1")
    with Lock(client, "é"):
        for other in (selected, *others):
            with Lock(other, "é", wait=0):
                assert other.exists("é")


def test_a_unix_socket():
    with temporary(SocketServer) as server:
        client = redis.from_url(f"unix://{server.socket}")
        with Lock(client, "k"):
            assert client.exists("k")


def test_a_subclass_adds_its_prefix_to_every_request(server):
    class Blocking(Prefixing, redis.Redis):
        pass

    class Async(Prefixing, redis.asyncio.Redis):
        pass

    async def main():
        tenant.set("shop")
        async with Async(port=server.port) as client, AsyncLock(client, "a", ttl=3):
            with Lock(Blocking(port=server.port), "b", ttl=3):
                keys = ("shop:a", "shop:b")
                await asyncio.gather(
                    *(asyncio.to_thread(wait_for_renewal, server, k) for k in keys)
                )

    asyncio.run(main())


def test_a_client_per_call_shares_one_subscription(server):
    for number in range(20):
        with redis.Redis(port=server.port) as client:
            server.call("LOCK.ACQUIRE", number, "other", 20)
            with Lock(client, str(number)):
                pass
    assert len(server.call("PUBSUB", "CHANNELS")) <= 1
    # The six connections are the test's own, four for requests, and the subscriber's.
    assert int(server.info("clients")["connected_clients"]) <= 6


def test_closing_is_final_and_spares_other_clients(server, client):
    close(client)
    with pytest.raises(LockClosed):
        Lock(client, "k").acquire()
    with Lock(redis.Redis(port=server.port), "k") as lock:
        assert lock.held


def test_a_timeout_can_be_passed_to_another_process(server, client):
    server.freeze()
    with pytest.raises(redis.TimeoutError) as caught:
        Lock(client, "k", wait=0).acquire()
    assert isinstance(pickle.loads(pickle.dumps(caught.value)), redis.TimeoutError)


def test_waiters_without_a_time_limit_log_an_outage_once(server, caplog):
    def warnings():
        return [text for text in caplog.messages if "cannot reach the server" in text]

    async def main():
        client = redis.asyncio.Redis(port=server.port)
        waiters = asyncio.gather(*(AsyncLock(client, key).acquire() for key in "abc"))
        await asyncio.to_thread(wait_until, "the outage is logged", warnings)
        await asyncio.to_thread(server.start_again)
        await waiters

    server.crash()
    asyncio.run(main())
    [warning] = warnings()
    assert "ConnectionError" in warning
