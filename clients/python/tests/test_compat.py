"""The classes for redis-py's client.lock()."""

import asyncio
import gc
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio
from redis.exceptions import LockError, LockNotOwnedError

from redis_lock_client import _redis_py
from redis_lock_client.compat import AsyncRedisPyLock, RedisPyLock
from testkit import wait_until


def lock_of(client, **settings):
    return client.lock("k", lock_class=RedisPyLock, **settings)


def test_it_and_the_lock_of_redis_py_exclude_each_other(client):
    locks = [lock_of(client, blocking_timeout=0.01), client.lock("k", blocking=False)]
    for holder, other in locks, reversed(locks):
        with holder:
            assert (holder.owned(), other.owned(), other.locked()) == (True, False, True)
            with pytest.raises(LockError), other:
                pass


def test_another_object_extends_and_releases_by_the_token(client):
    first, second = lock_of(client, timeout=100), lock_of(client, timeout=100)
    first.acquire(token="job-7")
    second.local.token = b"job-7"
    second.extend(100)
    assert client.ttl("k") > 150
    second.reacquire()
    assert client.ttl("k") <= 100
    second.release()
    for call in first.reacquire, first.release:
        with pytest.raises(LockNotOwnedError):
            call()


def test_a_waiter_queues_and_has_its_whole_timeout_at_once(server, client):
    with ThreadPoolExecutor() as pool:
        with lock_of(client):
            waiter = pool.submit(lock_of(client, timeout=600).acquire)
            wait_until("it waits", lambda: server.call("PUBSUB", "CHANNELS") and server.waited("k"))
        assert waiter.result() is True
        assert client.ttl("k") > 500


def test_callers_with_one_token_wait_for_each_other(client):
    lock_of(client, timeout=0.3).acquire(token="host")
    assert lock_of(client, timeout=10).acquire(token="host")


def test_a_dropped_lock_without_a_timeout_is_renewed(client, monkeypatch):
    monkeypatch.setattr(RedisPyLock, "renewed_ttl", 4)
    lock_of(client).acquire(token="job-7")
    gc.collect()
    granted = client.pexpiretime("k")
    wait_until("the lease is renewed", lambda: client.pexpiretime("k") > granted)
    lock_of(client).do_release("job-7")


def test_a_server_that_is_down_is_an_error(server, client, monkeypatch):
    monkeypatch.setattr(_redis_py, "MAX_FAILURES", 2)
    server.crash()
    with pytest.raises(redis.ConnectionError):
        lock_of(client).acquire()


def test_asyncio(server):
    async def main():
        client = redis.asyncio.Redis(port=server.port)
        first, second = (client.lock("k", 100, lock_class=AsyncRedisPyLock) for _ in range(2))
        async with first:
            assert await second.acquire(False) is False
            assert await first.owned() and await first.reacquire() and await first.extend(100)
            assert server.call("TTL", "k") > 150
        assert not await second.locked()

    asyncio.run(main())


def test_tasks_that_share_an_object_keep_their_tokens(server):
    class SlowReply(AsyncRedisPyLock):
        async def do_release(self, expected_token):
            await super().do_release(expected_token)
            # The next task gets the lock before this one has seen the reply.
            await asyncio.create_task(self.acquire(token="host"))

    async def main():
        lock = redis.asyncio.Redis(port=server.port).lock("k", 100, lock_class=SlowReply)
        await lock.acquire(token="host")
        await lock.release()
        assert await lock.owned()

    asyncio.run(main())


def test_a_refused_release_can_be_retried(server, client):
    lock = lock_of(client, timeout=100)
    lock.acquire()
    server.call("ACL", "SETUSER", "default", "-lock.release")
    with pytest.raises(redis.ResponseError):
        lock.release()
    server.call("ACL", "SETUSER", "default", "+lock.release")
    lock.release()
    with pytest.raises(LockError, match="unlocked"):
        lock.release()


SET_TIME = "return redis.call('PEXPIRE', KEYS[1], ARGV[2])"
CALLS = {
    "extend": lambda lock: lock.extend(100),
    "reacquire": lambda lock: lock.reacquire(),
    "release": lambda lock: lock.release(),
}


@pytest.mark.parametrize("verb", CALLS)
@pytest.mark.parametrize("where", ["object", "class", "source", "redis-py's source"])
def test_a_replaced_script_is_refused(client, monkeypatch, verb, where):
    kind = type("Own", (RedisPyLock,), {})
    lock = client.lock("k", timeout=100, lock_class=kind)
    lock.acquire()
    name, script = f"LUA_{verb.upper()}_SCRIPT", SET_TIME
    if "source" not in where:
        name, script = f"lua_{verb}", client.register_script(SET_TIME)
    owner = {"object": lock, "redis-py's source": redis.lock.Lock}.get(where, kind)
    monkeypatch.setattr(owner, name, script)
    end = client.pexpiretime("k")
    with pytest.raises(NotImplementedError, match=f"Own runs no scripts.*{name}"):
        CALLS[verb](lock)
    assert client.pexpiretime("k") == end
    monkeypatch.undo()
    lock.release()


def test_a_lock_that_could_not_be_released_is_not_acquired(client):
    lock = lock_of(client)
    lock.lua_release = client.register_script(SET_TIME)
    with pytest.raises(NotImplementedError, match="lua_release"):
        lock.acquire()
    assert not lock.locked()


def test_the_advice_for_a_script_that_sets_the_time_works(server):
    async def main():
        client = redis.asyncio.Redis(port=server.port)
        async with client.lock("k", 25, lock_class=AsyncRedisPyLock) as lock:
            lock.lua_extend = client.register_script(SET_TIME)
            with pytest.raises(NotImplementedError, match="replace_ttl=True"):
                await lock.extend(25)
            del lock.lua_extend
            await lock.extend(50, replace_ttl=True)
            assert 25 < server.call("TTL", "k") <= 50

    asyncio.run(main())


def test_the_scripts_that_the_lock_of_redis_py_registers_are_no_replacement(client):
    client.lock("other")
    with lock_of(client, timeout=100) as lock:
        assert lock.lua_extend and lock.extend(1) and lock.reacquire()


def test_an_override_that_is_never_called_is_logged_once(client, caplog):
    class Counting(RedisPyLock):
        def do_acquire(self, token):
            raise AssertionError

    for kind in RedisPyLock, Counting, Counting:
        with client.lock("k", lock_class=kind):
            pass
    assert [text for text in caplog.messages if "do_acquire" in text] == [
        "Counting.do_acquire is never called: override acquire instead"
    ]
