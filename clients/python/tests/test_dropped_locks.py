"""A lock whose object is dropped: when it is still renewed, and when it expires."""

import asyncio
import contextlib
import gc
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis.asyncio
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import AsyncLock, Lock, MultiLock
from testkit import wait_until


@pytest.fixture
def short_leases(server):
    """Shortens the default lease, without giving any lock a `ttl` of its own."""
    server.call("CONFIG", "SET", "lock.max-ttl", 3000)
    server.call("LOCK.QUIET", "END")


def wait_for_renewals(server, *keys):
    gc.collect()
    ends = {key: server.call("PEXPIRETIME", key) for key in keys}
    wait_until(
        "all are renewed", lambda: all(server.call("PEXPIRETIME", key) > ends[key] for key in keys)
    )


def renewed_keys(program):
    """Runs `program(client)` on a fake clock, and returns the keys renewed in its third minute."""
    renewals = []

    def answer(_connection, words, reply):
        if words[0] == "LOCK.RENEW":
            renewals.append(words[1])
        reply.set_result(1)

    async def main():
        await program(scripted_client(answer))
        for _ in range(3):
            gc.collect()
            renewals.clear()
            await asyncio.sleep(60)

    run_with_fake_time(main())
    return set(renewals)


@pytest.mark.usefixtures("short_leases")
def test_a_dropped_lock_is_renewed_until_its_thread_ends(server, client, caplog):
    keys = "try", "acquire", "first", "second"
    may_end = threading.Event()

    def daemon():
        Lock(client, "try").try_acquire()
        Lock(client, "acquire").acquire()
        MultiLock(client, ["first", "second"]).acquire()
        may_end.wait(60)

    thread = threading.Thread(target=daemon)
    thread.start()
    try:
        wait_until("all are held", lambda: server.call("EXISTS", *keys) == len(keys))
        wait_for_renewals(server, *keys)
        wait_for_renewals(server, *keys)
        assert "no longer renewed" not in caplog.text
    finally:
        may_end.set()
        thread.join()
    wait_until("all have expired", lambda: not server.call("EXISTS", *keys))
    assert "is no longer renewed: nothing refers" in caplog.text


@pytest.mark.usefixtures("short_leases")
def test_a_lock_that_is_referred_to_outlives_its_thread(server, client):
    lock = Lock(client, "k")
    thread = threading.Thread(target=lock.acquire)
    thread.start()
    thread.join()
    wait_for_renewals(server, "k")
    wait_for_renewals(server, "k")
    assert lock.release()


@pytest.mark.usefixtures("short_leases")
def test_a_ttl_or_with_frees_the_lock_of_an_interrupted_job_on_a_living_thread(server, client):
    def job():
        Lock(client, "ttl", ttl=2).acquire()
        # An interrupt just before the end of a `with` makes Python skip `__exit__`.
        Lock(client, "with").__enter__()
        return server.call("EXISTS", "ttl", "with")

    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(job).result() == 2
        gc.collect()
        wait_until("both have expired", lambda: not server.call("EXISTS", "ttl", "with"))


def test_a_task_keeps_only_dropped_locks_without_a_ttl_of_their_own():
    async def program(client):
        await FakeTimeLock(client, "default").try_acquire()
        await FakeTimeLock(client, "ttl", ttl=30).try_acquire()
        extended = FakeTimeLock(client, "extended")
        await extended.acquire()
        await extended.extend(20)

    assert renewed_keys(program) == {"default"}


def test_a_dropped_lock_expires_after_its_task_has_ended():
    async def job(client, key):
        await FakeTimeLock(client, key).acquire()
        await asyncio.sleep(3600)

    async def program(client):
        tasks = {key: asyncio.create_task(job(client, key)) for key in ("living", "cancelled")}
        await asyncio.sleep(1)
        tasks["cancelled"].cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await tasks["cancelled"]

    assert renewed_keys(program) == {"living"}


def test_a_session_in_use_does_not_keep_a_released_lease_in_memory(client):
    with Lock(client, "other"):
        lock = Lock(client, "k")
        lock.acquire()
        lease = weakref.ref(lock._lease())
        lock.release()
        wait_until("it is collected", lambda: gc.collect() >= 0 and not lease())


def test_a_dropped_lock_does_not_keep_its_closed_event_loop_in_memory(server):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            await AsyncLock(client, "k").acquire()
        return weakref.ref(asyncio.get_running_loop())

    loop = asyncio.run(main())
    wait_until("it is collected", lambda: gc.collect() >= 0 and not loop())
