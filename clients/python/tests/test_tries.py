"""Tests which requests `try_acquire` sends after a failure, on a fake clock."""

import asyncio

import redis
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Quorum


def test_a_copy_that_may_still_arrive_is_voided():
    replies, sent = iter([redis.ConnectionError("cut"), None, None]), []

    def answer(_connection, words, reply):
        sent.append(words)
        reply.set_result(next(replies))

    async def main():
        assert not await FakeTimeLock(scripted_client(answer), "k").try_acquire()

    run_with_fake_time(main())
    assert [words[6:] for words in sent] == [[], [], ["QUEUE", "0"]]


def test_its_own_stalled_attempt_does_not_make_a_quorum_busy():
    """The coordinator wakes up, and grants the attempt that the package has given up."""
    holders = []

    async def main():
        loop = asyncio.get_running_loop()
        stall_ends = loop.time() + 2.01

        def answer(_connection, words, reply):
            name, _, owner, *_ = words
            if name == "LOCK.QACQUIRE":
                is_free = not holders
                holders.extend([owner] if is_free else [])
                if loop.time() > stall_ends:
                    reply.set_result([7, 30_000] if is_free else None)
            elif loop.time() > stall_ends:
                holders[:] = [each for each in holders if each != owner]
                reply.set_result(1)

        lock = FakeTimeLock(Quorum([scripted_client(answer)]), "k", failover_timeout=10)
        assert await lock.try_acquire()

    run_with_fake_time(main())
