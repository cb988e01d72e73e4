"""Counts the work that a free lock takes, and tests the shortcuts that keep it low."""

import collections
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import pytest
import redis
import redis.asyncio

from redis_lock_client import Lock, MultiLock
from redis_lock_client._adapter import direct
from redis_lock_client._api import reentry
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
