"""Lock objects, owners and deadlocks among threads and tasks."""

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis.asyncio

from redis_lock_client import AsyncLock, Deadlock, Lock, LockBusy, LockError, LockLost
from testkit import wait_until


def on_another_thread(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


def test_acquire_returns_true_and_another_thread_may_release(client):
    lock = Lock(client, "k")
    assert lock.acquire() is True
    assert on_another_thread(lock.release)


def test_another_thread_may_check_a_block_but_not_release_it(client):
    with Lock(client, "k") as lock:
        on_another_thread(lock.check)
        with pytest.raises(LockError, match="not acquired"):
            on_another_thread(lock.release)


def test_a_thread_that_found_the_lock_busy_does_not_take_it_for_its_own(client):
    lock = Lock(client, "k", wait=0.2)
    on_another_thread(lock.acquire)
    with pytest.raises(LockBusy):
        lock.acquire()
    assert not lock.held
    with pytest.raises(LockError, match="not acquired"):
        lock.release()
    assert on_another_thread(lock.release)


def test_a_lock_object_excludes_other_threads_after_a_loss(client):
    lock = Lock(client, "k", wait=0.2)
    with pytest.raises(LockLost), lock:
        client.delete("k")
        with pytest.raises(LockBusy):
            on_another_thread(lock.acquire)
    wait_until("no lock is left behind", lambda: not client.exists("k"))


def test_readers_of_one_object_have_their_own_tokens(client):
    lock = Lock(client, "k", shared=True)

    def read():
        with lock:
            return lock.token

    with lock:
        assert on_another_thread(read) > lock.token


@pytest.mark.parametrize(
    ("outer", "inner"),
    [({}, {}), ({"shared": True}, {}), ({}, {"shared": True}), ({"limit": 1}, {"limit": 1})],
)
def test_a_nested_block_with_a_time_limit_is_a_deadlock_and_busy(client, outer, inner):
    nested = Lock(client, b"k", wait=30, **inner)
    with Lock(client, "k", **outer), pytest.raises(Deadlock) as caught, nested:
        pass
    assert isinstance(caught.value, LockBusy)


@pytest.mark.parametrize("mode", [{"shared": True}, {"limit": 2}])
def test_nested_shares_are_no_deadlock(server, client, mode):
    with Lock(client, "k", **mode), Lock(client, "k", **mode):
        assert server.lock("k")["holders"] == 2


def test_requests_on_one_pooled_thread_are_no_deadlock(client):
    """FastAPI enters a dependency in a copy of the context, and may end it on another thread."""
    first = Lock(client, "k")
    contextvars.copy_context().run(first.__enter__)
    with pytest.raises(LockBusy) as caught:
        contextvars.copy_context().run(Lock(client, "k", wait=0.2).__enter__)
    assert not isinstance(caught.value, Deadlock)
    on_another_thread(lambda: first.__exit__(None, None, None))
    assert not client.exists("k")


def test_a_child_task_waits_for_its_parent(server):
    async def child(client):
        async with AsyncLock(client, "k") as lock:
            return lock.token

    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            async with AsyncLock(client, "k") as lock:
                token, task = lock.token, asyncio.create_task(child(client))
                await asyncio.to_thread(wait_until, "it waits", lambda: server.lock("k")["waiters"])
            assert await task > token

    asyncio.run(main())


def test_one_object_serves_one_event_loop_after_another(server):
    lock = AsyncLock(redis.asyncio.Redis(port=server.port), "k")

    async def main():
        assert await asyncio.create_task(lock.acquire()) is True
        assert await lock.release()

    asyncio.run(main())
    asyncio.run(main())


@pytest.mark.parametrize("reentrant", [False, True])
def test_requests_on_one_pooled_thread_take_turns_at_one_object(client, reentrant):
    lock = Lock(client, "k", wait=0.2, reentrant=reentrant)
    parent = contextvars.Context()
    parent.run(lock.acquire)
    parent.run(lock.release)
    first, second = parent.copy(), parent.copy()
    first.run(lock.__enter__)
    with pytest.raises(LockBusy) as caught:
        second.run(lock.__enter__)
    assert not isinstance(caught.value, Deadlock)
    assert (first.run(lambda: lock.held), second.run(lambda: lock.held)) == (True, False)
    # The handler of the first request runs in yet another context.
    contextvars.Context().run(lock.check)
    contextvars.Context().run(lock.__exit__, None, None, None)
    assert not client.exists("k")


def test_requests_on_one_pooled_thread_get_a_share_each(server, client):
    lock = Lock(client, "k", shared=True)
    for _ in range(2):
        contextvars.Context().run(lock.__enter__)
    assert server.lock("k")["holders"] == 2
    for _ in range(2):
        contextvars.Context().run(lock.__exit__, None, None, None)
    assert not client.exists("k")


def test_a_context_that_is_copied_inside_a_block_is_nested(client):
    with Lock(client, "k") as lock, pytest.raises(Deadlock):
        contextvars.copy_context().run(lock.acquire)
