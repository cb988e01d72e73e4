"""How a loss stops the body of an `async with`."""

import asyncio
import contextlib

import pytest
import redis.asyncio

from redis_lock_client import AsyncLock, LockLost


def lose_lock_during(server, work):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            with pytest.raises(LockLost):
                async with AsyncLock(client, "k", ttl=1):
                    server.call("DEL", "k")
                    await work()
            # If a cancellation leaked out of the block, it would interrupt this sleep.
            await asyncio.sleep(0.05)

    asyncio.run(main())


async def in_a_generator(work):
    async def generate():
        yield await work()

    await anext(generate())


WAYS = {
    "directly": lambda work: work(),
    "task": lambda work: asyncio.create_task(work()),
    "gather": lambda work: asyncio.gather(work()),
    "generator": in_a_generator,
}


@pytest.mark.parametrize("way", WAYS)
def test_swallowed_cancellations_are_repeated_and_cleanup_is_left_alone(server, way):
    steps = []

    async def work():
        try:
            for _ in range(3):
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(4)
                    steps.append("went on")
            await asyncio.sleep(4)
            steps.append("went on")
        finally:
            await asyncio.sleep(0.1)
            steps.append("cleaned up")

    lose_lock_during(server, lambda: WAYS[way](work))
    assert steps == ["cleaned up"]


def test_a_loop_of_commands_stops_at_once(server):
    async def late_writes(client):
        late = 0
        with pytest.raises(LockLost):
            async with AsyncLock(client, "k", ttl=0.6) as lock:
                await client.delete("k")
                while late < 100:
                    await client.incr("writes")
                    late += not lock.held
        return late

    async def main():
        async with redis.asyncio.Redis(port=server.port, socket_timeout=5) as client:
            return [await late_writes(client) for _ in range(10)]

    assert max(asyncio.run(main())) < 5


def test_a_cancellation_by_others_is_not_taken_for_the_loss(server):
    async def work():
        try:
            await asyncio.sleep(60)
        finally:
            asyncio.current_task().cancel()
            await asyncio.sleep(0)

    with pytest.raises(asyncio.CancelledError):
        lose_lock_during(server, work)
