"""Counts the work that a free lock takes, and tests the shortcuts that keep it low."""

import asyncio
import collections
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import pytest
import redis
import redis.asyncio
from scripted import FakeTimeRuntime, run_with_fake_time

from redis_lock_client import AsyncLock, Lock, MultiLock
from redis_lock_client._adapter import direct
from redis_lock_client._api import reentry
from redis_lock_client._runtime import tasks
from redis_lock_client._transport import lane
from redis_lock_client.testing import MemoryServer
from testkit import Server


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps a busy machine from handing a request to a worker."""
    monkeypatch.setattr(direct, "DIRECT_WAIT", 1.0)
    # A slow reply takes one more step than a quick one.
    monkeypatch.setattr(lane, "NEAR", 1.0)


def calls_of(lock: Callable[[], Lock | MultiLock]) -> collections.Counter[str]:
    """Counts this thread's calls by function, in the cheapest of several `with` blocks.

    The others may open a connection, or set a timer that many locks share.
    """
    rounds: list[collections.Counter[str]] = []

    def count(frame: FrameType, event: str, function: Any) -> None:
        if event in ("call", "c_call"):
            rounds[-1][frame.f_code.co_qualname if event == "call" else function.__name__] += 1

    for _ in range(10):
        rounds.append(collections.Counter())
        sys.setprofile(count)
        try:
            with lock():
                pass
        finally:
            sys.setprofile(None)
    return min(rounds, key=collections.Counter.total)


def test_a_free_lock_takes_few_mutexes_clock_readings_and_events(client: redis.Redis) -> None:
    calls = calls_of(lambda: Lock(client, "k"))
    most = {"Guarded.mutex": 11, "monotonic": 12, "getpid": 5, "ThreadEvent.__init__": 1}
    assert {name: calls[name] for name in most} == most


def test_the_options_of_a_pool_are_summarised_once(client: redis.Redis) -> None:
    calls = calls_of(lambda: Lock(client, "k"))
    assert (calls["fingerprint"], calls["hash"]) == (1, 0)


def test_a_later_change_of_the_options_is_noticed(server: Server, client: redis.Redis) -> None:
    with Lock(client, "k"):
        client.connection_pool.connection_kwargs["db"] = 1
        with Lock(client, "other"):
            assert server.call("KEYS", "*") == [b"k"]


def test_a_change_inside_an_option_is_noticed() -> None:
    options = {1: 1}
    lock = Lock(redis.Redis(socket_keepalive=True, socket_keepalive_options=options), "k")
    session = lock._session()
    assert lock._session() is session
    options[1] = 2
    assert lock._session() is not session


def test_several_keys_copy_no_settings(client: redis.Redis) -> None:
    assert calls_of(lambda: MultiLock(client, ["a", "b"]))["replace"] == 0


def test_a_reentrant_lock_does_not_visit_the_others_of_its_thread(client: redis.Redis) -> None:
    def steps_of_a_lock() -> int:
        steps = []

        def trace(*_: object) -> Any:
            steps[-1] += 1
            return trace

        for _ in range(10):
            steps.append(0)
            sys.settrace(trace)
            try:
                with Lock(client, "k", reentrant=True):
                    pass
            finally:
                sys.settrace(None)
        return min(steps)

    others = [Lock(client, str(number), ttl=59, reentrant=True) for number in range(100)]
    others[0].acquire()
    with_one = steps_of_a_lock()
    for other in others[1:]:
        other.acquire()
    assert steps_of_a_lock() == with_one
    for other in others:
        other.release()


def test_released_reentrant_locks_leave_few_entries() -> None:
    memory = MemoryServer()
    for number in range(100):
        with Lock(memory, str(number), reentrant=True):
            pass
    table = reentry._table.get()
    assert table
    assert len(table.leases) < 10


def test_a_free_asyncio_lock_sets_no_timer_of_its_own(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        client, loop = redis.asyncio.Redis(port=server.port), asyncio.get_running_loop()
        call_at, timers = loop.call_at, []

        def counting(when: float, callback: Any, *arguments: Any, **options: Any) -> object:
            timers.append(getattr(callback, "__qualname__", ""))
            return call_at(when, callback, *arguments, **options)

        monkeypatch.setattr(loop, "call_at", counting)
        for _ in range(20):
            async with AsyncLock(client, "k", ttl=59):
                pass
        assert (timers.count("LateTimers._set_all"), timers.count("TaskEvent.set")) == (1, 0)

    monkeypatch.setattr(tasks, "TIMER_DELAY", 40.0)
    asyncio.run(main())


def test_waits_that_share_a_timer_end_on_time() -> None:
    async def wait(runtime: FakeTimeRuntime, start: float, seconds: float) -> float:
        await asyncio.sleep(start)
        began = runtime.now()
        await runtime.sleep(seconds)
        return float(runtime.now() - began)

    async def main() -> None:
        runtime = FakeTimeRuntime()
        waits = [(start, seconds) for start in (0, 0.03, 0.05, 1) for seconds in (0.01, 0.05, 2)]
        lasted = await asyncio.gather(*(wait(runtime, *each) for each in waits))
        assert lasted == pytest.approx([seconds for _, seconds in waits])

    run_with_fake_time(main())


@pytest.mark.parametrize("reply_after", [0.01, 0.1])
def test_a_wait_that_has_ended_does_not_cut_the_next_one_short(reply_after: float) -> None:
    async def main() -> None:
        runtime = FakeTimeRuntime()
        event, began = runtime.event(), runtime.now()
        runtime.call_later(reply_after, event.set)
        await event.wait(1)
        await asyncio.sleep(2)
        await event.wait(5)
        assert runtime.now() - began == pytest.approx(reply_after + 7)

    run_with_fake_time(main())


def test_a_wait_ends_after_a_mocked_clock_has_gone_back(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        runtime = FakeTimeRuntime()
        event, began = runtime.event(), runtime.now()
        with monkeypatch.context() as frozen:
            frozen.setattr(asyncio.get_running_loop(), "time", lambda: began + 3600)
            runtime.call_later(0, event.set)
            await event.wait(1)
        await runtime.sleep(1)
        assert runtime.now() - began == pytest.approx(1)

    run_with_fake_time(main())


def test_waits_end_after_a_signal_has_interrupted_the_shared_timer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        runtime, loop = FakeTimeRuntime(), asyncio.get_running_loop()
        began, waits = runtime.now(), asyncio.gather(runtime.sleep(1), runtime.sleep(2))
        await asyncio.sleep(0)

        def interrupt(*_: object, **__: object) -> None:
            monkeypatch.undo()
            raise TimeoutError

        monkeypatch.setattr(loop, "call_at", interrupt)
        await waits
        assert runtime.now() - began == pytest.approx(2)

    run_with_fake_time(main())


def test_a_wait_ends_on_another_loop_than_that_of_its_session() -> None:
    async def new_runtime() -> FakeTimeRuntime:
        return FakeTimeRuntime()

    run_with_fake_time(run_with_fake_time(new_runtime()).sleep(1))
