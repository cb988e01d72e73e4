"""Tests of `MultiLock` that are specific to Python. The conformance suite covers the rest."""

import asyncio
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis.asyncio

from redis_lock_client import AsyncMultiLock, Deadlock, Lock, LockError, LockLost, MultiLock
from redis_lock_client._api.entry import Entry
from redis_lock_client._lease import release
from redis_lock_client._protocol.request import Request
from redis_lock_client._transport.transport import Transport
from redis_lock_client.testing import MemoryServer
from testkit import wait_until


@pytest.mark.parametrize(
    ("keys", "settings", "error", "text"),
    [
        ("ab", {}, TypeError, "a list of keys"),
        (b"ab", {}, TypeError, "a list of keys"),
        ([], {}, ValueError, "at least one"),
        (["a", None], {}, TypeError, "each key"),
        (["a"], {"ttl": 0}, ValueError, "ttl"),
        *[
            (["a"], {name: 1}, TypeError, f"^MultiLock has no setting {name}: ")
            for name in ("shared", "limit", "renew", "hold_at_least", "hold_at_most", "reentrant")
        ],
    ],
)
def test_bad_arguments_are_named(keys, settings, error, text):
    with pytest.raises(error, match=text):
        MultiLock(MemoryServer(), keys, **settings)


def test_each_spelling_of_a_key_has_its_token_and_all_have_one_owner(client):
    lock = MultiLock(client, iter(["b", b"a", "a"]))
    assert lock.acquire()
    grants = [Lock(client, key).inspect().grants[0] for key in "ab"]
    assert lock.tokens == {"a": grants[0].token, b"a": grants[0].token, "b": grants[1].token}
    assert grants[0].owner == grants[1].owner
    assert lock.release()
    with pytest.raises(LockError, match="not acquired"):
        lock.release()


def test_a_key_of_an_outer_block_is_a_deadlock_that_leaves_only_that_key(client):
    with Lock(client, "b") as outer:
        with pytest.raises(Deadlock), MultiLock(client, ["a", "b"]):
            pass
        assert outer.held
        assert client.keys() == [b"b"]


def test_a_named_owner_that_starts_over_does_not_deadlock_with_its_first_round():
    def run(_):
        server = MemoryServer()
        server.occupy("c")
        lock = MultiLock(server, ["a", "b", "c"], owner="alice", wait=60)
        with ThreadPoolExecutor(1) as pool:
            outcome = pool.submit(lambda: lock.acquire() and lock.release())
            wait_until("it waits", lambda: Lock(server, "c").inspect().waiters)
            server.set_reachable(False)
            server.revoke("b")
            # The outage has to last longer than the call waits for its releases.
            time.sleep(1.5)
            server.revoke("c")
            server.set_reachable(True)
            return outcome.result()

    # Run many times, because random back-offs decide which request reaches the server first.
    with ThreadPoolExecutor(20) as pool:
        assert all(pool.map(run, range(20)))


def test_acquiring_twice_keeps_the_first_hold(client):
    with MultiLock(client, ["a", "b"]) as lock:
        with pytest.raises(Deadlock):
            lock.acquire()
        assert lock.held


def test_threads_that_share_a_decorated_function_take_turns(client):
    @MultiLock(client, ["a", "b"])
    def count(_):
        client.set("n", int(client.get("n") or 0) + 1)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(count, range(40)))
    assert client.get("n") == b"40"
    assert client.keys() == [b"n"]


def test_a_reply_just_as_the_release_begins_to_wait_is_not_missed(monkeypatch):
    class Racing(Request):
        """A request whose reply arrives right after the caller has seen that it has none."""

        def __getattribute__(self, name):
            value = super().__getattribute__(name)
            if name == "has_reply" and not value:
                self.finish(1)
            return value

    lock = MultiLock(MemoryServer(), ["a"], ttl=20)
    lock.acquire()
    monkeypatch.setattr(release, "Request", Racing)
    monkeypatch.setattr(Transport, "send", lambda *_: None)
    started = time.monotonic()
    assert lock.release()
    assert time.monotonic() - started < 10


def test_a_number_is_the_same_key_as_for_a_single_lock(client):
    with MultiLock(client, [17]) as lock:
        assert lock.tokens == {17: Lock(client, 17).inspect().grants[0].token}


def test_the_error_of_the_work_goes_before_the_loss(client):
    with pytest.raises(KeyError), MultiLock(client, ["a", "b"]):
        client.delete("a")
        raise KeyError
    assert client.keys() == []


def test_two_losses_cancel_the_work_once_and_leave_the_other_key_until_it_ends(server):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            with pytest.raises(LockLost):
                async with AsyncMultiLock(client, ["a", "b", "c"], ttl=1.5):
                    try:
                        await client.delete("a", "b")
                        await asyncio.Event().wait()
                    finally:
                        await asyncio.sleep(0.6)
                        others = await client.keys()
            assert others == [b"c"]
            await asyncio.sleep(0.05)
            assert await client.keys() == []

    asyncio.run(main())


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_an_interrupt_at_any_call_leaves_no_key_held(server, client):
    lock = MultiLock(client, ["a", "b"], wait=20)

    def interrupt_at(goal):
        calls = itertools.count()

        def profile(frame, event, _argument):
            is_own = "redis_lock_client" in frame.f_code.co_filename
            is_call = event == "call" and frame.f_code.co_name != "__exit__"
            if is_own and is_call and next(calls) == goal:
                raise KeyboardInterrupt

        return profile

    for goal in itertools.count():
        with lock:
            pass
        try:
            sys.setprofile(interrupt_at(goal))
            with lock:
                pass
            if sys.getprofile():
                break
        except KeyboardInterrupt:
            wait_until(f"call {goal} leaves no key", lambda: not server.call("KEYS", "*"), 20)
        finally:
            sys.setprofile(None)
    assert goal > 100


@pytest.mark.parametrize("key", "abc")
def test_the_end_of_a_block_finds_the_loss_of_any_key(client, key):
    with pytest.raises(LockLost), MultiLock(client, ["a", "b", "c"]):
        client.delete(key)
    assert client.keys() == []


def test_a_key_that_the_server_took_away_with_no_time_left_is_busy(monkeypatch):
    server, run = MemoryServer(), Entry.run

    async def revoking(entry):
        if server.held_keys():
            server.revoke("a")
        return await run(entry)

    monkeypatch.setattr(Entry, "run", revoking)
    assert not MultiLock(server, ["a", "b"]).try_acquire()
    assert server.held_keys() == []
