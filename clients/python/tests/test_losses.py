"""A loss reaches the caller as `LockLost`, and nothing is given up in silence."""

import asyncio
import contextlib
import time

import pytest
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockLost, MultiLock
from redis_lock_client.testing import MemoryServer
from testkit import Server, temporary, wait_until


def run(server, work):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            result = await asyncio.wait_for(work(client), 30)
            # If a cancellation leaked out of the block, it would interrupt this sleep.
            await asyncio.sleep(0.05)
            return result

    return asyncio.run(main())


async def lose(server, lock):
    server.call("DEL", "k")
    while lock.held:
        await asyncio.sleep(0.01)


async def by_loop(items, handle):
    async for item in items:
        await handle(item)


async def by_anext(items, handle):
    while True:
        await handle(await anext(items, None))


async def through_another(items, handle):
    await by_loop((item async for item in items), handle)


@pytest.mark.parametrize("consume", [by_loop, by_anext, through_another])
def test_the_consumer_of_a_generator_gets_the_loss_with_the_next_item(server, consume):
    handled = []

    async def pages(client):
        async with AsyncLock(client, "k", ttl=3) as lock:
            for _ in range(5):
                await asyncio.sleep(0)
                yield lock

    async def handle(lock):
        await lose(server, lock)
        await asyncio.sleep(0.05)
        handled.append(lock)

    async def work(client):
        with pytest.raises(LockLost):
            await consume(pages(client), handle)

    run(server, work)
    assert len(handled) == 1


def test_work_under_a_generator_that_is_a_context_manager_is_cancelled(server):
    @contextlib.asynccontextmanager
    async def locked(client):
        async with AsyncLock(client, "k", ttl=3):
            yield

    async def work(client):
        with pytest.raises(LockLost):
            async with locked(client):
                server.call("DEL", "k")
                await asyncio.sleep(10)
                pytest.fail("the work went on")

    run(server, work)


async def swallow_a_cancellation(server, client):
    async with AsyncLock(client, "k", ttl=3):
        server.call("DEL", "k")
        try:
            await asyncio.sleep(20)
        except asyncio.CancelledError as error:
            kept = error
        await asyncio.sleep(3)
        pytest.fail(f"the work went on after {kept!r}")


def test_an_error_that_a_retry_keeps_is_no_cleanup(server):
    async def work(client):
        last = LockLost("the last attempt")
        with pytest.raises(LockLost):
            await swallow_a_cancellation(server, client)
        try:
            raise last
        except LockLost:
            with pytest.raises(LockLost):
                await swallow_a_cancellation(server, client)

    run(server, work)


def test_cleanup_that_names_its_error_is_left_alone(server):
    steps = []

    async def work(client):
        with pytest.raises(LockLost):
            async with AsyncLock(client, "k", ttl=3):
                try:
                    server.call("DEL", "k")
                    await asyncio.sleep(20)
                except asyncio.CancelledError as error:
                    await asyncio.sleep(0.1)
                    steps.append(type(error))
                    raise

    run(server, work)
    assert steps == [asyncio.CancelledError]


@pytest.mark.parametrize("finder", ["check", "end", "end of several"])
def test_the_error_names_a_deletion(server, client, finder):
    lock = MultiLock(client, ["a", "k"]) if "several" in finder else Lock(client, "k")
    with pytest.raises(LockLost, match="the server no longer has it"), lock:
        server.call("DEL", "k")
        if finder == "check":
            with pytest.raises(LockLost, match="the server no longer has it"):
                lock.guard("SET", "n", 1)
            lock.check()


def test_the_end_of_a_block_names_the_maximum_hold():
    with (
        pytest.raises(LockLost, match="not held to the end: its maximum hold is over"),
        Lock(MemoryServer(), "k", hold_at_most=1) as lock,
    ):
        wait_until("the limit has come", lambda: not lock.held)


def test_a_dropped_lock_is_logged_unless_it_is_meant_to_expire(client, caplog):
    Lock(client, "fixed", ttl=0.5, renew=False).acquire()
    with Lock(client, "released", ttl=3):
        pass
    Lock(client, "leader\n", ttl=3).acquire()
    wait_until("it is logged", lambda: "leader" in caplog.text)
    time.sleep(0.1)
    assert not [text for text in caplog.messages if "fixed" in text or '"released"' in text]
    assert 'lock "leader\\n" is no longer renewed: nothing refers' in caplog.text


def test_a_try_in_a_quiet_time_is_logged_once(caplog):
    with temporary(Server, "--lock.max-ttl", 60_000) as server:
        client = redis.Redis(port=server.port)
        for key in "first", "second":
            assert not Lock(client, key).try_acquire()
    text = " is free but was not granted: QUIET"
    logged = [each.partition(text)[0] for each in caplog.messages if text in each]
    assert logged == ['lock "first"']


def test_a_wait_with_a_limit_logs_the_cause_of_an_outage(server, client, caplog):
    server.crash()
    with pytest.raises(redis.ConnectionError):
        Lock(client, "k", wait=3).acquire()
    [warning] = [text for text in caplog.messages if str(server.port) in text]
    assert warning.startswith("cannot reach the server, still waiting: ConnectionError: ")
