"""Tests of `MemoryServer` that are specific to Python.

The conformance suite compares it with a real server.
"""

import asyncio
import datetime
import pathlib
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import freezegun
import pytest
import redis

from redis_lock_client import AsyncLock, AsyncMultiLock, Lock, LockBusy, LockLost, MultiLock
from redis_lock_client.compat import RedisPyLock
from redis_lock_client.testing import MemoryServer
from testkit import wait_until

README = pathlib.Path(__file__).parents[1] / "README.md"


@pytest.fixture
def memory():
    return MemoryServer()


def test_a_thread_and_a_task_exclude_each_other(memory):
    async def take():
        async with AsyncLock(memory, "k", keep=60, wait=10) as lock:
            return lock.token

    with ThreadPoolExecutor() as pool:
        with Lock(memory, "k") as lock:
            first, second = lock.token, pool.submit(asyncio.run, take())
            wait_until("the task waits", lambda: lock.inspect().waiters)
        assert second.result(5) > first


def test_a_holder_knows_of_a_loss_when_revoke_returns(memory):
    with pytest.raises(LockLost), Lock(memory, "k") as lock:
        memory.revoke("k")
        assert not lock.held


@pytest.mark.parametrize("where", ["another thread", "the turn of the grant"])
def test_revoke_cancels_async_work(memory, where):
    async def work():
        async with AsyncLock(memory, "k"):
            await asyncio.Event().wait()

    async def main():
        task = asyncio.create_task(work())
        while not memory.held_keys():
            await asyncio.sleep(0)
        if where == "another thread":
            await asyncio.to_thread(memory.revoke, "k")
        else:
            memory.revoke("k")
        with pytest.raises(LockLost):
            await asyncio.wait_for(task, 5)

    asyncio.run(main())


@pytest.mark.parametrize("key", "ab")
def test_a_holder_of_several_keys_knows_of_a_loss_when_revoke_returns(memory, key):
    with pytest.raises(LockLost), MultiLock(memory, ["a", "b"]) as lock:
        memory.revoke(key)
        assert not lock.held


@pytest.mark.parametrize("key", "ab")
def test_work_that_revokes_its_own_lock_ends_at_its_next_await(memory, key):
    steps = []

    async def main():
        async with AsyncMultiLock(memory, ["a", "b"]):
            memory.revoke(key)
            try:
                await asyncio.sleep(0)
                steps.append("work")
            finally:
                await asyncio.sleep(0.05)
                steps.append("cleanup")

    with pytest.raises(LockLost):
        asyncio.run(main())
    assert steps == ["cleanup"]


def test_a_task_knows_of_a_revoke_on_another_thread_before_its_loop_runs(memory):
    async def main():
        async with AsyncLock(memory, "k") as lock:
            other = threading.Thread(target=memory.revoke, args=["k"])
            other.start()
            other.join()
            assert not lock.held

    with pytest.raises(LockLost):
        asyncio.run(main())


def test_a_refusal_reads_like_that_of_a_server(memory, client):
    errors = []
    for each in memory, client:
        with pytest.raises(redis.ResponseError) as refusal:
            Lock(each, "k", owner="x" * 600).acquire()
        errors.append(str(refusal.value))
    assert errors[0] == errors[1]


def test_threads_do_not_add_up_over_a_suite():
    command = [sys.executable, "-m", "tests.programs.many_tests"]
    assert int(subprocess.check_output(command, cwd=README.parent)) < 12


def test_threads_end_once_nothing_is_held_or_awaited():
    command = [sys.executable, "-m", "tests.programs.threads_end"]
    subprocess.run(command, cwd=README.parent, check=True, timeout=30)


def test_a_release_leaves_the_renewals_of_other_locks(memory):
    with Lock(memory, "k", ttl=0.9):
        # This lock has a different ttl, and so a timer of its own, which its release cancels.
        with Lock(memory, "other", ttl=60):
            pass
        assert not Lock(memory, "k").try_acquire(wait=1.0)


@pytest.fixture(params=[False, True], ids=["standing", "ticking"])
def frozen(request):
    """Freezes the time with the `freeze_time` call that the README recommends."""
    [call] = re.findall(r"`(freeze_time\(.*?\))`", README.read_text())
    with eval(call, {"freeze_time": partial(freezegun.freeze_time, tick=request.param)}) as clock:
        assert datetime.date.today().year == 2030
        yield clock


def test_freezegun_stops_no_lock(memory, frozen):
    with Lock(memory, "k", ttl=1.5) as lock:
        frozen.tick(3600)
        assert not Lock(memory, "k").try_acquire(wait=1.6)
        assert lock.held
    memory.set_reachable(False)
    with pytest.raises(redis.ConnectionError):
        Lock(memory, "k").try_acquire()


def test_freezegun_stops_no_asyncio_lock(memory, frozen):
    async def main():
        async with AsyncLock(memory, "k", ttl=1.5) as lock:
            frozen.tick(3600)
            assert not await AsyncLock(memory, "k").try_acquire(wait=1.6)
            assert lock.held

    asyncio.run(main())


def test_a_clock_that_stands_still_stops_no_hand_over_and_a_jump_ends_leases(memory, monkeypatch):
    now = time.monotonic()
    monkeypatch.setattr(time, "monotonic", lambda: now)
    first, second = Lock(memory, "k"), Lock(memory, "k", renew=False)
    assert first.try_acquire()
    assert not second.try_acquire()
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(second.acquire)
        while not first.inspect().waiters:
            time.sleep(0.001)
        assert first.release()
        assert waiting.result(5)
    now += 31
    assert not second.held
    assert memory.held_keys() == []


def test_an_outage_gives_the_error_of_redis_py(memory):
    memory.set_reachable(False)
    with pytest.raises(redis.ConnectionError, match="refused"):
        Lock(memory, "k").try_acquire()


def test_what_it_does_not_do_is_named(memory):
    with pytest.raises(AttributeError, match=r"MemoryServer.*set\(\)"):
        memory.set("k", 1)
    with pytest.raises(NotImplementedError, match="MemoryServer"):
        memory.execute_command("GET", "k")
    with pytest.raises(NotImplementedError, match="MemoryServer.*lock_class"):
        memory.lock("k")
    with Lock(memory, "k") as lock, pytest.raises(NotImplementedError, match="MemoryServer.*GUARD"):
        lock.guard("SET", "n", 1)


def test_client_lock_works(memory):
    with memory.lock("k", timeout=10, lock_class=RedisPyLock) as lock:
        assert lock.owned()
        assert lock.extend(5)
        assert not memory.lock("k", lock_class=RedisPyLock).acquire(blocking=False)
    assert memory.held_keys() == []


def test_the_main_module_does_not_import_it():
    code = "import sys, redis_lock_client; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "redis_lock_client" in modules
    assert "redis_lock_client.testing" not in modules


def test_the_example_of_the_readme_passes():
    page = README.read_text()
    names = {"Lock": Lock, "LockBusy": LockBusy}
    exec(page.partition("## Test your code")[2].split("```")[1].removeprefix("python"), names)
    names["test_ship_order"]()
