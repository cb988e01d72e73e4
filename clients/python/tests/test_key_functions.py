"""A decorator whose key is a function of the call's arguments."""

import asyncio
import contextlib
import enum
import inspect
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis.asyncio

from redis_lock_client import (
    AsyncLock,
    AsyncMultiLock,
    Deadlock,
    Lock,
    LockBusy,
    LockLost,
    MultiLock,
)


def test_each_call_locks_its_own_key_with_the_settings(client):
    def sell(item: str, count: int = 1) -> list:
        """Sells."""
        return [client.keys(), count, client.pttl(f"stock:{item}") > 60_000]

    locked = Lock(client, lambda item, count=1: f"stock:{item}", ttl=120, wait=0)(sell)
    assert locked("a") == [[b"stock:a"], 1, True]
    assert locked(count=2, item="b") == [[b"stock:b"], 2, True]
    assert (inspect.signature(locked), locked.__doc__) == (inspect.signature(sell), "Sells.")
    with Lock(client, "stock:a"), ThreadPoolExecutor() as pool, pytest.raises(LockBusy):
        pool.submit(locked, "a").result()
    assert client.keys() == []


def test_calls_with_different_keys_run_side_by_side(client):
    both_inside = threading.Barrier(2, timeout=30)
    meet = Lock(client, lambda item: item)(lambda item: both_inside.wait())
    with ThreadPoolExecutor() as pool:
        assert sorted(pool.map(meet, "ab")) == [0, 1]


def test_nested_calls_reenter_only_if_asked_to(client):
    class Stock:
        @Lock(client, lambda self, item, depth: item, reentrant=True)
        def count(self, item, depth):
            return self.count(item, depth - 1) if depth else client.keys()

        @Lock(client, lambda self, item: item)
        def again(self, item):
            self.again(item)

    assert Stock().count("a", 2) == [b"a"]
    with pytest.raises(Deadlock):
        Stock().again("a")
    assert client.keys() == []


def test_several_keys_and_a_loss(client):
    @MultiLock(client, lambda *accounts: (f"account:{each}" for each in accounts))
    def transfer(*accounts):
        client.delete("account:0")
        return sorted(client.keys())

    assert transfer(9, 4, 9) == [b"account:4", b"account:9"]
    with pytest.raises(LockLost, match="account:0"):
        transfer(0, 1)
    assert client.keys() == []


def test_async_functions(server):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:

            async def held(*items):
                return sorted(await client.keys())

            one = AsyncLock(client, lambda item: f"stock:{item}")(held)
            several = AsyncMultiLock(client, lambda *items: items)(held)
            assert inspect.iscoroutinefunction(one)
            return await one("a"), await several("c", "b"), await held()

    assert asyncio.run(main()) == ([b"stock:a"], [b"b", b"c"], [])


@pytest.mark.parametrize("kind", [Lock, MultiLock, AsyncLock, AsyncMultiLock])
def test_it_is_only_a_decorator(server, client, recwarn, kind):
    is_async = kind in (AsyncLock, AsyncMultiLock)
    lock = kind(redis.asyncio.Redis(port=server.port) if is_async else client, lambda: "k")
    arguments = {"extend": [1], "guard": ["GET", "k"], "force_release": [None]}
    names = [name for name in dir(lock) if name[0] != "_" and name != "resume"]

    async def use(name):
        result = getattr(lock, name)(*arguments.get(name, []))
        if is_async:
            await result

    for name in [*names, "__aenter__" if is_async else "__enter__"]:
        with pytest.raises(TypeError, match="only a decorator"):
            asyncio.run(use(name))
    assert client.keys() == []
    assert [each for each in recwarn if "never awaited" in str(each.message)] == []


def test_bad_settings_fail_at_once_and_bad_keys_before_the_work(client):
    for kind in Lock, MultiLock:
        with pytest.raises(ValueError, match="ttl"):
            kind(client, lambda: "k", ttl=0)
        with pytest.raises(TypeError, match="cannot be async"):
            kind(client, asyncio.sleep)
        with pytest.raises(TypeError, match="not None"):
            kind(client, lambda: None)(pytest.fail)()
    with pytest.raises(TypeError, match="list of keys"):
        MultiLock(client, lambda: "ab")(pytest.fail)()


def test_a_string_stays_literal_and_an_enum_stays_a_list(client):
    assert Lock(client, "order:{id}")(lambda id: client.keys())(id=4) == [b"order:{id}"]
    with MultiLock(client, enum.Enum("Keys", {"A": "a"}, type=str)):
        assert client.keys() == [b"a"]


@pytest.mark.parametrize("kind", [Lock, MultiLock, AsyncLock, AsyncMultiLock])
def test_a_subclass_that_skips_the_constructor_decorates(kind):
    class Double(contextlib.nullcontext, kind):
        pass

    if kind in (Lock, MultiLock):
        assert Double()(lambda: 1)() == 1
    else:
        assert asyncio.run(Double()(asyncio.sleep)(0, 1)) == 1
