"""The bounds of a quorum's repeated releases. The lease table has their timing."""

import asyncio
import os

from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Quorum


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
        # A full list has two seconds between its rounds.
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
