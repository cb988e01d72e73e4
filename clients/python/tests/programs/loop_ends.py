"""asyncio.run() cancels a holder, its waiters and the package's own tasks all at once."""

import asyncio
import os

import redis.asyncio

from redis_lock_client import AsyncLock

tasks = []


async def work(client):
    async with AsyncLock(client, "k"):
        await asyncio.sleep(60)


async def main():
    async with redis.asyncio.Redis(port=int(os.environ["PORT"])) as client:
        tasks.extend(asyncio.create_task(work(client)) for _ in range(3))
        while len(await client.execute_command("LOCK.QUEUE", "k")) < 2:
            await asyncio.sleep(0.01)


asyncio.run(main())
