"""An event loop that gets a turn only now and then. The clock is fake, and the server healthy."""

import asyncio

import pytest
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Quorum

REPLIES = {"LOCK.ACQUIRE": 7, "LOCK.QACQUIRE": [7, 30_000], "LOCK.QRENEW": 30_000}


def answer_next_turn(_connection, words, reply):
    asyncio.get_running_loop().call_soon(reply.set_result, REPLIES.get(words[0], 1))


async def block_again_and_again(seconds):
    loop = asyncio.get_running_loop()
    while True:
        loop.clock += seconds
        await asyncio.sleep(0)


@pytest.mark.parametrize("over", [lambda client: client, lambda client: Quorum([client])])
def test_a_try_succeeds_and_the_lock_is_kept(over):
    async def main():
        loop, client = asyncio.get_running_loop(), over(scripted_client(answer_next_turn))
        blocking = asyncio.create_task(block_again_and_again(1.0))
        lock, end = FakeTimeLock(client, "k"), loop.time() + 300
        assert await lock.try_acquire()
        while loop.time() < end:
            await asyncio.sleep(0)
        assert await lock.release()
        blocking.cancel()

    run_with_fake_time(main())


def test_a_reply_that_came_during_a_block_is_used():
    sent = []

    async def main():
        loop = asyncio.get_running_loop()
        client = scripted_client(lambda _connection, _words, reply: sent.append(reply))
        acquiring = asyncio.create_task(FakeTimeLock(client, "k", ttl=60).acquire())
        await asyncio.sleep(1.9)
        loop.clock += 5
        loop.call_soon(sent[0].set_result, 7)
        await asyncio.wait_for(acquiring, 1)

    run_with_fake_time(main())
    assert len(sent) == 1
