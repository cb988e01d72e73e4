"""One of two instances leads. When its network fails, it stops and the other takes over.

usage: leader_election.py [--without-lock]

It starts a server of its own, and a proxy that can go silent without closing a connection.
"""

import asyncio
import contextlib

import redis.asyncio
from common import PATIENCE_S, WITH_LOCK, conclude

from redis_lock_client import AsyncLock, LockLost
from testkit import Proxy, Server, temporary

events: asyncio.Queue[str] = asyncio.Queue()


async def lead(name: str, token: int) -> None:
    """Works until it is cancelled. A real leader sends the token with each write."""
    print(f"{name} leads with token {token}")
    events.put_nowait(f"{name} leads")
    try:
        await asyncio.Event().wait()
    finally:
        events.put_nowait(f"{name} stops")


async def campaign(client: redis.asyncio.Redis, name: str) -> None:
    while True:
        try:
            async with AsyncLock(client, "leader:billing", ttl=5) as lock:
                await lead(name, lock.token)  # cancelled when the lease is lost
        except LockLost:
            continue


async def instance(name: str, port: int) -> None:
    async with redis.asyncio.Redis(host="127.0.0.1", port=port) as client:
        await (campaign(client, name) if WITH_LOCK else lead(name, 0))


async def fail_over(server: Server, network: Proxy) -> list[str]:
    first = asyncio.create_task(instance("first", network.port))
    history = [await events.get()]
    network.freeze()
    second = asyncio.create_task(instance("second", server.port))
    while "second leads" not in history:
        history.append(await events.get())
    # After a pause of this process, the grant and the cancellation are due at once.
    if "first stops" not in history:
        with contextlib.suppress(TimeoutError):
            history.append(await asyncio.wait_for(events.get(), 2))
    network.thaw()
    first.cancel()
    second.cancel()
    await asyncio.wait([first, second])
    return history


with temporary(Server) as server:
    network = Proxy(server)
    history = asyncio.run(asyncio.wait_for(fail_over(server, network), PATIENCE_S))
    network.stop()
conclude(", ".join(history), "first stops" in history)
