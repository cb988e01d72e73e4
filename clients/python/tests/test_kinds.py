"""Try, re-entry, handles, guards and decorators, where Python differs from the other packages."""

import asyncio
import contextlib
import contextvars
import functools
import pathlib
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio

from redis_lock_client import (
    AsyncLock,
    AsyncMultiLock,
    Deadlock,
    Lock,
    LockBusy,
    LockError,
    LockLost,
    Quorum,
)
from testkit import Server, temporary, wait_until
from testkit.paths import MODULE

tenant = contextvars.ContextVar("tenant", default="")


class Prefixing(redis.Redis):
    def execute_command(self, name, key, *arguments, **options):
        return super().execute_command(name, tenant.get() + key, *arguments, **options)


def as_tenant(prefix, function):
    before = tenant.set(prefix)
    try:
        return function()
    finally:
        tenant.reset(before)


def traced(function):
    return functools.wraps(function)(lambda: function())


@pytest.fixture
def coordinator():
    with temporary(Server, modules=[MODULE, MODULE.with_name("libredis_quorum.so")]) as server:
        server.call("CONFIG", "SET", "quorum.nodes", f"127.0.0.1:{server.port}")
        server.call("LOCK.QUIET", "END")
        yield server


def test_the_redlock_of_the_readme_runs(capsys, coordinator):
    readme = (pathlib.Path(__file__).parents[1] / "README.md").read_text()
    [example] = re.findall(r"```py\n(.*?)```", readme, re.DOTALL)
    exec(re.sub(r"700\d", str(coordinator.port), example), {})
    assert int(capsys.readouterr().out) > 0


@pytest.mark.parametrize("coordinators", [[], redis.Redis(), ["redis://"]])
def test_a_quorum_needs_a_list_of_clients(coordinators):
    with pytest.raises(TypeError, match="quorum"):
        Quorum(coordinators)


def test_try_uses_the_wait_of_its_lock_and_raises_a_deadlock(server, client):
    server.call("LOCK.ACQUIRE", "k", "other", 100)
    lock = Lock(client, "k", wait=30)
    assert lock.try_acquire() is True
    with pytest.raises(Deadlock):
        lock.try_acquire()


def test_only_the_holder_reenters(client):
    lock = Lock(client, "k", reentrant=True)
    request, other_request = contextvars.copy_context(), contextvars.copy_context()
    request.run(lock.acquire)
    assert not other_request.run(Lock(client, "k", reentrant=True).try_acquire)
    with ThreadPoolExecutor() as pool:
        assert not pool.submit(request.copy().run, lock.try_acquire).result()
    assert request.run(lock.try_acquire)


def test_a_reentry_adds_no_minimum_hold(client):
    with Lock(client, "k", reentrant=True), Lock(client, "k", reentrant=True, hold_at_least=30):
        assert client.exists("k")
    assert not client.exists("k")


def test_holds_end_in_any_order(client):
    first, second = (Lock(client, "k", reentrant=True) for _ in range(2))
    with first:
        second.acquire()
    assert second.held and not first.held and client.exists("k")
    assert second.release()
    assert not client.exists("k")


def test_a_reader_does_not_reenter_as_a_writer(client):
    with Lock(client, "k", shared=True, reentrant=True):
        assert not Lock(client, "k", reentrant=True).try_acquire()


@pytest.mark.parametrize("kind", [{"shared": True}, {"limit": 2}])
@pytest.mark.parametrize("reentrant", [True, False])
def test_nested_readers_pass_a_waiting_writer_only_if_reentrant(client, kind, reentrant):
    """ORESoftware/live-mutex#94"""
    write = Lock(client, "k")(lambda: "written")
    with ThreadPoolExecutor(1) as pool, Lock(client, "k", reentrant=reentrant, **kind) as outer:
        writer = pool.submit(write)
        wait_until("the writer waits", lambda: outer.inspect().waiters)
        # Without `wait`, the inner block that is not reentrant would hang.
        inner = Lock(client, "k", reentrant=reentrant, wait=None if reentrant else 0.2, **kind)
        with contextlib.nullcontext() if reentrant else pytest.raises(LockBusy), inner:
            assert inner.token == outer.token
        assert not writer.done()
    assert writer.result() == "written"


@pytest.mark.parametrize("kind", [{"shared": True}, {"limit": 2}])
def test_nested_reentrant_readers_in_one_task_pass_a_waiting_writer(server, kind):
    async def main():
        client = redis.asyncio.Redis(port=server.port)
        write = AsyncLock(client, "k")(asyncio.sleep)
        async with AsyncLock(client, "k", reentrant=True, **kind) as outer:
            writer = asyncio.create_task(write(0))
            await asyncio.to_thread(
                wait_until, "the writer waits", lambda: server.lock("k")["waiters"]
            )
            async with AsyncLock(client, "k", reentrant=True, **kind) as inner:
                assert inner.token == outer.token
            assert not writer.done()
        await writer

    asyncio.run(asyncio.wait_for(main(), 60))


def test_the_same_name_of_another_tenant_is_no_reentry(server):
    client = Prefixing(port=server.port)
    server.call("LOCK.ACQUIRE", "shop:k", "other", 60_000)
    with Lock(client, "k", reentrant=True) as lock, lock:
        assert not as_tenant("shop:", Lock(client, "k", reentrant=True).try_acquire)


def test_a_decorated_function_can_call_itself(client):
    @Lock(client, "k", reentrant=True)
    def count(depth):
        return (count(depth - 1) if depth else 0) + client.exists("k")

    assert (count(2), count.__name__, client.exists("k")) == (3, "count", 0)


def test_a_decorator_refuses_work_that_would_run_after_the_release():
    def generator():
        yield

    for function in generator, asyncio.sleep:
        with pytest.raises(TypeError, match="decorate"):
            Lock(redis.Redis(), "k")(function)
    with pytest.raises(TypeError, match="decorate"):
        AsyncLock(redis.asyncio.Redis(), "k")(generator)


def test_another_decorator_does_not_hide_work_that_runs_later(server, client):
    def generator():
        yield client.exists("k")

    async def coroutine():
        return client.exists("k")

    lock = Lock(client, "k")
    for function in traced(generator), traced(coroutine), contextlib.contextmanager(generator):
        with pytest.raises(TypeError, match="decorate"):
            lock(function)()
    assert lock(functools.wraps(generator)(lambda: list(generator())))() == [1]
    async_lock = AsyncLock(redis.asyncio.Redis(port=server.port), "k")
    assert asyncio.run(async_lock(traced(coroutine))()) == 1


@pytest.mark.parametrize(("kind", "key"), [(AsyncLock, "k"), (AsyncMultiLock, ["k"])])
def test_an_async_function_must_await_the_coroutine_that_it_returns(server, kind, key):
    async def is_locked():
        return server.call("EXISTS", "k")

    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            lock = kind(client, key)

            @lock
            async def forgets():
                return is_locked()

            @lock
            async def awaits():
                return await is_locked()

            with pytest.raises(TypeError, match=r"forgets returned a coroutine.*return await"):
                await forgets()
            assert not await is_locked()
            assert await awaits()

    asyncio.run(main())


def test_a_function_may_return_lazy_rows_or_work_that_it_has_started(server, client):
    @Lock(client, "k")
    def claim():
        return (row.decode() for row in client.lpop("queue", 2))

    @Lock(client, "k")
    def start(pool):
        return pool.submit(str, 1)

    async def main():
        async with redis.asyncio.Redis(port=server.port) as other:

            @AsyncLock(other, "k")
            async def start_task():
                return asyncio.create_task(asyncio.sleep(0, "done"))

            return await (await start_task())

    client.rpush("queue", *"abcd")
    assert [list(claim()), list(claim())] == [["a", "b"], ["c", "d"]]
    with ThreadPoolExecutor() as pool:
        assert start(pool).result() == "1"
    assert asyncio.run(main()) == "done"


def test_lasting_helpers_serve_each_hold_of_a_shared_lock_object(server, client):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as other:
            shared = AsyncLock(other, "k")
            for _ in range(2):
                async with shared:
                    assert await asyncio.to_thread(lambda: shared.token) == shared.token
                    await asyncio.gather(shared.guard("INCR", "n"), shared.guard("INCR", "n"))

    lock = Lock(client, "k")
    with ThreadPoolExecutor(1) as pool:
        for _ in range(2):
            with lock:
                pool.submit(lock.check).result()
                pool.submit(lock.guard, "INCR", "n").result()
    asyncio.run(main())
    assert client.get("n") == b"6"


def test_nested_blocks_of_every_kind_raise_a_deadlock(client, coordinator):
    quorum = Quorum([redis.Redis(port=coordinator.port)])
    with Lock(client, "resumed") as sender:
        handle = sender.export()
    for outer, inner in [
        (Lock.resume(client, handle), Lock(client, "resumed", wait=5, reentrant=True)),
        (Lock(quorum, "k"), Lock(quorum, "k", wait=5)),
        (Lock(client, "outer", hold_at_least=1), Lock(client, "outer", wait=5)),
        (Lock(client, "inner"), Lock(client, "inner", wait=5, hold_at_least=1)),
    ]:
        with outer, pytest.raises(Deadlock), inner:
            pass
    with Lock(client, "k"), Lock(quorum, "k", shared=True), Lock(quorum, "k", shared=True) as last:
        assert last.held


def test_a_handle_can_travel_through_a_redis_list(client):
    with Lock(client, "k") as lock:
        client.rpush("jobs", lock.export())
    assert Lock.resume(client, client.lpop("jobs")).release()


def test_a_lost_lock_asks_for_its_release(client):
    lock = Lock(client, "k", renew=False)
    lock.acquire()
    client.delete("k")
    with pytest.raises(LockLost):
        lock.extend(30)
    with pytest.raises(Deadlock, match="was lost: release it"):
        lock.try_acquire()
    assert not lock.release()
    assert lock.try_acquire()


def test_a_node_in_place_of_a_coordinator_names_the_missing_module(client):
    with pytest.raises(redis.ResponseError, match="a coordinator needs libredis_quorum"):
        Lock(Quorum([client]), "k").acquire()


def test_a_loss_after_a_reentry_cancels_the_outer_block(server):
    async def main():
        lock = AsyncLock(redis.asyncio.Redis(port=server.port), "k", reentrant=True)
        async with lock:
            async with lock:
                assert not await asyncio.create_task(lock.try_acquire())
            server.call("DEL", "k")
            with pytest.raises(LockLost):
                await lock.guard("INCR", "n")
            await asyncio.sleep(30)
            pytest.fail("the work went on")

    with pytest.raises(LockLost):
        asyncio.run(main())


@pytest.mark.parametrize("call", [("guard", "INCR", "n"), ("extend", 5)])
def test_a_loss_that_a_call_finds_cancels_nothing_after_the_block(server, call):
    async def main():
        with pytest.raises(LockLost):
            async with AsyncLock(redis.asyncio.Redis(port=server.port), "k") as lock:
                server.call("DEL", "k")
                await getattr(lock, call[0])(*call[1:])
        return await asyncio.sleep(0.05, "done")

    assert asyncio.run(main()) == "done"


def test_the_senders_release_spares_the_next_holder_of_the_object(client):
    lock = Lock(client, "k")
    lock.acquire()
    assert Lock.resume(client, lock.export()).release()
    with ThreadPoolExecutor() as pool:
        pool.submit(lock.acquire).result()
    assert lock.release()
    assert client.exists("k")


@pytest.mark.parametrize("ttl", [180, 600], ids=["by message", "by reply"])
def test_a_dropped_fixed_lock_gets_its_whole_lease(server, client, ttl):
    with ThreadPoolExecutor() as pool, Lock(client, "k"):
        pool.submit(lambda: Lock(client, "k", ttl=ttl, keep=60, renew=False).acquire())
        wait_until("it waits", lambda: server.call("PUBSUB", "CHANNELS") and server.waited("k"))
    assert client.pttl("k") > ttl * 1000 * 5 / 6


def test_a_guard_works_under_tracing_and_refuses_an_unknown_prefix(server):
    lock = Lock(Prefixing(port=server.port, decode_responses=True), "k")

    def write():
        with lock:
            return lock.guard("SET", "n", 1)

    with pytest.raises(LockError, match="prefix"):
        as_tenant("shop:", write)
    assert server.call("DBSIZE") == 0
    assert write() == "OK"
