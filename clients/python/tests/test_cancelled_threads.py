"""Follows the reference's advice on a cancelled task that awaits a thread."""

import asyncio
import threading

import pytest
import redis.asyncio

from redis_lock_client import AsyncLock, Lock

PATIENCE = 60


class PausedUpdate:
    """Increments a counter, and pauses between its read and its write."""

    def __init__(self, client):
        self.client = client
        self.has_read = threading.Event()
        self.may_write = threading.Event()

    def work(self):
        count = int(self.client.get("count") or 0)
        self.has_read.set()
        assert self.may_write.wait(PATIENCE)
        self.client.set("count", count + 1)


def cancel_during_update(request, update, meanwhile):
    """Cancels the request in the update's pause, calls `meanwhile`, and lets the update finish."""

    async def main():
        task = asyncio.create_task(request())
        try:
            assert await asyncio.to_thread(update.has_read.wait, PATIENCE)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            await asyncio.to_thread(meanwhile)
        finally:
            update.may_write.set()

    # This returns only when the threads of `to_thread` have ended.
    asyncio.run(main())


def increment_under_lock(client):
    with Lock(client, "k", wait=PATIENCE):
        client.incr("count")


def test_lock_inside_a_cancelled_to_thread_is_held_until_the_work_ends(client):
    update = PausedUpdate(client)

    def locked_work():
        with Lock(client, "k"):
            update.work()

    async def request():
        await asyncio.to_thread(locked_work)

    def assert_busy():
        assert not Lock(client, "k").try_acquire()

    cancel_during_update(request, update, assert_busy)
    increment_under_lock(client)
    assert client.get("count") == b"2"


def test_async_lock_around_a_cancelled_to_thread_loses_an_update(server, client):
    update = PausedUpdate(client)

    async def request():
        async with redis.asyncio.Redis(port=server.port) as store, AsyncLock(store, "k"):
            await asyncio.to_thread(update.work)

    cancel_during_update(request, update, lambda: increment_under_lock(client))
    assert client.get("count") == b"1"
