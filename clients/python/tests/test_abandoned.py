"""The limits on a quorum's repeated releases. The lease table tests their timing."""

import asyncio
import os

import pytest
import redis
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Quorum
from redis_lock_client._acquire.waiters import waiters_of


def test_the_newest_attempts_are_released_eight_at_a_time():
    async def main():
        owners, replies, in_flight = [], [], []

        def on_command(_connection, words, reply):
            owners.append(int(words[2]))
            replies.append(reply)
            in_flight.append(sum(not each.done() for each in replies))
            asyncio.get_running_loop().call_later(0.001, reply.set_result, -1)

        session = FakeTimeLock(Quorum([scripted_client(on_command)]), "k")._session()
        for number in range(1100):
            session.abandoned.add(session.holder("k", str(number)))
        # With a full list, the pause between rounds is about two seconds.
        await asyncio.sleep(2.5)
        assert sorted(owners) == list(range(1100 - 1024, 1100))
        assert max(in_flight) == 8

    run_with_fake_time(main())


def test_a_forked_child_leaves_the_releases_to_its_parent(monkeypatch):
    """Under gevent, a child inherits the running timers along with the sockets."""

    async def main():
        owners = []

        def on_command(_connection, words, reply):
            owners.append(int(words[2]))
            reply.set_result(-1)

        session = FakeTimeLock(Quorum([scripted_client(on_command)]), "k")._session()
        session.abandoned.add(session.holder("k", "1"))
        await asyncio.sleep(1.2)
        assert owners == [1, 1]
        child = os.getpid() + 1
        monkeypatch.setattr(os, "getpid", lambda: child)
        await asyncio.sleep(5)
        assert owners == [1, 1]

    run_with_fake_time(main())


@pytest.mark.parametrize(
    "failure", [redis.ConnectionError("cut"), redis.ResponseError("NOQUORUM 1 of 3 nodes agreed")]
)
def test_closing_a_quorum_ends_its_own_releases_only(failure):
    async def main():
        released = []

        def on_command(_connection, words, reply):
            if words[0] == "LOCK.QRELEASE":
                released.append(words[1])
                reply.set_result(redis.ResponseError("NOQUORUM 1 of 3 nodes agreed"))
            else:
                reply.set_result(failure)

        client = scripted_client(on_command)
        quorums = {"closed": Quorum([client]), "open": Quorum([client])}
        locks = [FakeTimeLock(quorum, key, ttl=20) for key, quorum in quorums.items()]
        assert locks[0]._session() is locks[1]._session()
        for lock in locks:
            with pytest.raises(redis.RedisError):
                await lock.try_acquire()
        # The first releases of an unanswered attempt are retried for one ttl, even if the client is
        # closed.
        await asyncio.sleep(25 if isinstance(failure, redis.ConnectionError) else 0)
        released.clear()
        await asyncio.sleep(2.2)
        assert set(released) == {"closed", "open"}

        await waiters_of(quorums["closed"]).close(locks[0]._session())
        released.clear()
        await asyncio.sleep(5)
        assert set(released) == {"open"}

        await waiters_of(quorums["open"]).close(locks[1]._session())
        await asyncio.sleep(1)
        assert not locks[0]._session().abandoned._is_running
        assert not locks[0]._session().stranded._is_running

    run_with_fake_time(main())
