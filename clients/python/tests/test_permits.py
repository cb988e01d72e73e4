"""Several permits: the requests, re-entry and nested blocks. The shared scenarios have the rest."""

import dataclasses
import pickle

import pytest
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Deadlock, Lock, LockError, MultiLock, Quorum
from redis_lock_client._protocol.table import Ask, Table
from redis_lock_client.testing import MemoryServer


def options_sent(permits):
    requests = []

    def answer(_connection, words, future):
        requests.append(words[6:])
        future.set_result(None)

    lock = FakeTimeLock(scripted_client(answer), "k", limit=5, permits=permits)
    run_with_fake_time(lock.try_acquire())
    return requests


def test_only_several_permits_send_the_option():
    assert options_sent(1) == [["LIMIT", "5"]]
    assert options_sent(3) == [["LIMIT", "5", "PERMITS", "3"]]


@pytest.mark.parametrize("permits", [1, 3])
def test_a_grant_has_its_permits_as_a_field(permits):
    with (lock := Lock(MemoryServer(), "k", limit=5, permits=permits)):
        [grant] = lock.inspect().grants
    assert grant.permits == pickle.loads(pickle.dumps(grant)).permits == permits
    assert dataclasses.astuple(grant) == ("k", grant.owner, grant.token, grant.ttl, 1, permits)


@pytest.mark.parametrize("permits", [None, 2.5, "many", False, -1])
def test_a_bad_number_is_named(permits):
    with pytest.raises((TypeError, ValueError), match="permits"):
        Lock(MemoryServer(), "k", limit=5, permits=permits)


def test_a_quorum_and_several_keys_refuse_permits(client):
    with pytest.raises(ValueError, match="quorum has no permits"):
        Lock(Quorum([client]), "k", permits=2)
    with pytest.raises(TypeError, match="no setting permits"):
        MultiLock(client, ["k"], permits=2)


def test_a_re_entry_may_ask_for_no_more_than_is_held():
    memory = MemoryServer()

    def lock(**settings):
        return Lock(memory, "k", reentrant=True, wait=0, **settings)

    with lock(limit=9, permits=3) as outer:
        with lock(limit=9, permits=2) as fewer, lock(limit=9, permits=3) as same:
            assert outer.token == fewer.token == same.token
        with pytest.raises(LockError, match="re-entered with 4 permits.*holds 3"):
            lock(limit=9, permits=4).acquire()
    with lock() as exclusive, lock(limit=9, permits=4) as inner:
        assert exclusive.token == inner.token
    assert memory.held_keys() == []


def test_nested_blocks_count_their_permits():
    memory = MemoryServer()
    with Lock(memory, "k", limit=5, permits=3):
        with Lock(memory, "k", limit=5, permits=2, wait=10):
            pass
        with pytest.raises(Deadlock), Lock(memory, "k", limit=5, permits=3, wait=10):
            pass


def test_a_small_request_goes_on_when_a_large_ones_place_expires():
    granted = []
    table = Table(lambda _channel, request_id: granted.append(request_id))
    assert table.acquire(b"k", Ask(b"holder", b"a", 60, room=3), 0)
    assert table.acquire(b"k", Ask(b"large", b"b", 60, room=3, keep=5, permits=3), 0) == 0
    assert table.acquire(b"k", Ask(b"small", b"c", 60, room=3, keep=50), 0) == 0
    assert (table.next_hand_over(1), granted) == (5, [])
    table.next_hand_over(5)
    assert granted == [b"small"]
