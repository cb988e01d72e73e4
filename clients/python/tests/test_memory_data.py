"""A `MemoryServer` with a client for the data."""

import asyncio
import pathlib
import re
import runpy

import pytest
import redis
from fakeredis import FakeAsyncRedis, FakeRedis

from redis_lock_client import AsyncLock, Lock, LockLost, close
from redis_lock_client.compat import AsyncRedisPyLock, RedisPyLock
from redis_lock_client.testing import MemoryServer

PACKAGE = pathlib.Path(__file__).parents[1]
EXAMPLES = re.findall(r"```python\n(.*?)```", (PACKAGE / "README.md").read_text(), re.DOTALL)


@pytest.fixture
def memory():
    return MemoryServer(FakeRedis())


def test_the_first_examples_of_the_readme_need_only_another_client(memory):
    exec(EXAMPLES[0].replace("redis.Redis()", "memory"), {"memory": memory})
    assert memory.get("order:17:state") == b"shipped"
    memory = MemoryServer(FakeAsyncRedis())
    exec(EXAMPLES[1].replace("redis.asyncio.Redis()", "memory"), {"memory": memory})
    assert asyncio.run(memory.get("order:17:state")) == b"shipped"


def test_the_examples_for_data_pass():
    names = {"Lock": Lock, "MemoryServer": MemoryServer}
    exec(next(each for each in EXAMPLES if "FakeRedis" in each), names)
    names["test_with_data"]()
    runpy.run_path(str(PACKAGE / "examples/without_server.py"))["test_ship"]()


@pytest.mark.parametrize("decodes", [False, True])
def test_a_guard_answers_like_that_of_a_server(server, decodes):
    def outcomes(client):
        with Lock(client, "k") as lock:
            for command in "SET s a", "INCRBY n 5", "GET s", "GET no", "RPUSH l a b", "LPOP l 2":
                yield lock.guard(*command.split())
            for command in "INCR s", "BLPOP l 5", "EVAL return 0":
                with pytest.raises(redis.ResponseError):
                    lock.guard(*command.split())

    real = redis.Redis(port=server.port, decode_responses=decodes)
    assert list(outcomes(MemoryServer(FakeRedis(decode_responses=decodes)))) == list(outcomes(real))


def test_a_guard_writes_nothing_once_the_lock_has_another_holder(memory):
    with pytest.raises(LockLost), Lock(memory, "k") as lock:
        lock.force_release(lock.inspect().grants[0])
        memory.occupy("k")
        lock.guard("SET", "n", 1)
    assert "n" not in memory


def test_a_guard_writes_nothing_in_an_outage(memory):
    with Lock(memory, "k") as lock:
        memory.set_reachable(False)
        with pytest.raises(redis.ConnectionError):
            lock.guard("SET", "n", 1)
        memory.set_reachable(True)
    assert "n" not in memory


def test_asyncio():
    async def main():
        async with MemoryServer(FakeAsyncRedis()) as memory:
            async with AsyncLock(memory, "k") as lock:
                assert await lock.guard("SET", "s", "a") == b"OK"
                with pytest.raises(redis.ResponseError, match="integer"):
                    await lock.guard("INCR", "s")
            async with memory.lock("k", timeout=10, lock_class=AsyncRedisPyLock):
                assert memory.held_keys() == ["k"]
            with Lock(memory, "k") as lock, pytest.raises(TypeError, match="use AsyncLock"):
                lock.guard("DEL", "s")
            assert await memory.get("s") == b"a"

    asyncio.run(main())


def test_the_other_ways_to_use_a_client_reach_the_data(memory):
    with memory as client, client.lock("k", timeout=10, lock_class=RedisPyLock):
        client["a"] = 1
        assert client.pipeline().incr("a").execute() == [2]
        assert client.execute_command("GET", "a") == client["a"] == b"2"
        del client["a"]
        assert (client.keys(), client.held_keys()) == ([], ["k"])
    assert memory.lock("plain").acquire()
    assert memory.keys() == [b"plain"]


def test_a_derived_client_is_told_to_use_the_memory_server(memory):
    for derived in memory.client(), redis.Redis(connection_pool=memory.connection_pool):
        with pytest.raises(redis.ResponseError, match="give the lock a MemoryServer itself"):
            Lock(derived, "k").acquire()
    with Lock(memory, "k"):
        assert memory.held_keys() == ["k"]


def test_two_with_the_same_data_are_closed_apart():
    data = FakeRedis()
    close(MemoryServer(data))
    assert Lock(MemoryServer(data), "k", renew=False).try_acquire()


@pytest.mark.parametrize("data", ["redis://", FakeRedis])
def test_what_is_no_client_is_refused(data):
    with pytest.raises(TypeError, match="data must be a Redis client"):
        MemoryServer(data)
