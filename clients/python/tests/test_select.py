"""`select()` moves one connection of a pool, and must not separate a lock from its rivals."""

import asyncio
import subprocess
import sys

import pytest
import redis
import redis.asyncio
import valkey

from redis_lock_client import AsyncLock, Lock, LockError, MultiLock, close
from redis_lock_client.compat import AsyncRedisPyLock, RedisPyLock

REMEDY = "create the client with db=2"


def assert_locks_in(server, database, client):
    with Lock(client, "k", wait=0):
        assert list(server.info("keyspace")) == [f"db{database}"]


@pytest.mark.parametrize("kind", [redis.Redis, valkey.Valkey])
def test_a_pooled_client_in_another_database_is_refused(server, kind):
    client = kind(port=server.port)
    made_before = Lock(client, "k")
    client.select(2)
    of_same_pool = kind(connection_pool=client.connection_pool)
    for lock in made_before, MultiLock(client, ["a", "b"]), Lock(of_same_pool, "k"):
        with pytest.raises(LockError, match=REMEDY):
            lock.try_acquire()
    assert not server.info("keyspace")


def test_so_is_an_asyncio_client(server):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            await client.select(2)
            for lock in AsyncLock(client, "k"), client.lock("k", lock_class=AsyncRedisPyLock):
                with pytest.raises(LockError, match=REMEDY):
                    await lock.acquire()

    asyncio.run(main())


def test_a_holder_may_visit_other_databases_and_release(server, client):
    with Lock(client, "a"), client.lock("b", timeout=60, lock_class=RedisPyLock):
        for database in range(3):
            client.select(database)
    assert not server.info("keyspace")
    with pytest.raises(LockError, match=REMEDY):
        client.lock("b", lock_class=RedisPyLock).acquire()
    close(client)


@pytest.mark.parametrize("own", [2, "2", b"2"])
def test_a_client_may_return_to_its_own_database(server, own):
    client = redis.from_url(f"redis://127.0.0.1:{server.port}/2")
    client.select(3)
    client.select(own)
    assert_locks_in(server, 2, client)


def test_a_refused_select_moves_nothing(server, client):
    with pytest.raises(redis.ResponseError):
        client.select(99)
    assert_locks_in(server, 0, client)


def test_a_moved_client_is_not_told_of_another_databases_lock(client):
    client.select(2)
    with pytest.raises(LockError, match=REMEDY):
        Lock(client, "k").inspect()


@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_the_client_may_be_imported_later_as_after_gevents_patch(server, name):
    program = f"""
import sys
from redis_lock_client import Lock
assert "{name}" not in sys.modules
import {name}
client = {name}.{name.title()}(port={server.port})
client.select(2)
Lock(client, "k").acquire()
"""
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert REMEDY.encode() in run.stderr


def test_another_import_hook_may_delegate_by_keywords():
    for finder in sys.meta_path:
        if "redis_lock_client" in getattr(finder, "__module__", ""):
            assert finder.find_spec(fullname="absent", path=None, target=None) is None
            return
    pytest.fail("the watcher is not installed")


def test_a_pipeline_or_a_borrowed_connection_may_select(server, client):
    pipeline = client.pipeline().select(3)
    assert_locks_in(server, 0, client)
    pipeline.select(0).execute()
    with client.client() as single:
        single.select(2)
        assert_locks_in(server, 0, client)


def test_a_client_with_one_connection_locks_in_its_selected_database(server):
    single = redis.Redis(port=server.port, single_connection_client=True)
    pool_of_one = redis.Redis(connection_pool=redis.BlockingConnectionPool(1, port=server.port))
    for client in single, pool_of_one:
        client.select(2)
        assert_locks_in(server, 2, client)

    async def main():
        async with redis.asyncio.Redis(port=server.port, single_connection_client=True) as client:
            await client.select(2)
            async with AsyncLock(client, "k", wait=0):
                assert list(server.info("keyspace")) == ["db2"]

    asyncio.run(main())
