"""A task for each lock, which works under it until it is told to release it."""

import asyncio
import contextlib
import json
import os
import sys
import time
from dataclasses import dataclass, field

from redis_lock_client import AsyncLock, LockLost, aclose

from .common import OK, create_client, failure, keys_of, reply, settings_of


@dataclass
class Work:
    lock: AsyncLock
    task: asyncio.Task
    is_waiting: bool = True
    was_held: bool = False
    should_end: asyncio.Event = field(default_factory=asyncio.Event)
    was_told: asyncio.Event = field(default_factory=asyncio.Event)


class Tasks:
    def __init__(self):
        self.client = None
        self.work = {}
        self.batches = {}

    async def run(self, first):
        await self.serve(first)
        reader, tasks = asyncio.StreamReader(), set()
        await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reader), sys.stdin
        )
        while line := await reader.readline():
            request = json.loads(line)
            if request["op"] == "exit":
                await self.close(request)
                await self.disconnect(request)
                return
            task = asyncio.create_task(self.serve(request))
            tasks.add(task)
            task.add_done_callback(tasks.discard)
        os._exit(0)

    async def serve(self, request):
        try:
            outcome = await getattr(self, request["op"])(request)
        except Exception as error:
            outcome = failure(error)
        if outcome:
            reply(request, outcome)

    async def connect(self, request):
        self.client = create_client(request)
        return OK

    async def acquire(self, request):
        lock = AsyncLock(self.client, request["key"], **settings_of(request))
        work = self.work[request["id"]] = Work(lock, asyncio.current_task())
        try:
            async with lock:
                work.is_waiting = False
                reply(request, {"token": lock.token})
                await work.should_end.wait()
            work.was_held = True
        except LockLost:
            if not work.should_end.is_set():
                work.was_told.set()
        except asyncio.CancelledError:
            if work.is_waiting:
                reply(request, {"error": "cancelled"})

    async def cancel(self, request):
        work = self.work[request["acquire"]]
        if work.is_waiting:
            work.task.cancel()
        return OK

    async def release(self, request):
        work = self.work[request["lock"]]
        work.should_end.set()
        await work.task
        return {"held": work.was_held}

    async def lost(self, request):
        await self.work[request["lock"]].was_told.wait()
        return {"lost": True}

    async def held(self, request):
        time.sleep(request["block"] / 1000)
        return {"held": self.work[request["lock"]].lock.held}

    async def contend(self, request):
        lock, inside, counts = AsyncLock(self.client, request["key"]), [], []

        async def work(worker):
            for _ in range(request["rounds"]):
                async with lock:
                    inside.append(worker)
                    counts.append(len(inside))
                    await asyncio.sleep(0.005)
                    inside.remove(worker)

        await asyncio.gather(*map(work, range(request["workers"])))
        return {"entered": len(counts), "most_inside": max(counts)}

    async def nest(self, request):
        async with contextlib.AsyncExitStack() as stack:
            for key in request["keys"]:
                await stack.enter_async_context(AsyncLock(self.client, key, **settings_of(request)))
        return OK

    async def hold_many(self, request):
        locks = [AsyncLock(self.client, key, **settings_of(request)) for key in keys_of(request)]
        self.batches[request["id"]] = locks
        for lock in locks:
            await lock.acquire()
        return OK

    async def release_many(self, request):
        return {"held": sum([await lock.release() for lock in self.batches.pop(request["locks"])])}

    async def get(self, request):
        await self.client.get(request["key"])
        return OK

    async def blpop(self, request):
        await self.client.blpop(request["key"], 60)
        return OK

    async def listen(self, request):
        client = self.client
        if not hasattr(client, "pubsub"):
            # Before redis-py 8, an application has to subscribe at one node of a cluster.
            node = (await client.initialize()).get_random_node()
            address = {"host": node.host, "port": node.port, "password": None, "tls_ca": None}
            client = create_client({"client": "asyncio", "kind": "standalone", **address})
        pubsub = client.pubsub(ignore_subscribe_messages=True)
        await pubsub.subscribe(request["channel"])
        return {"message": (await anext(pubsub.listen()))["data"].decode()}

    async def misconfigure(self, request):
        await AsyncLock(self.client, "k", **{request["setting"]: "soon"}).acquire()
        return OK

    async def close(self, _request):
        await aclose(self.client)
        return OK

    async def disconnect(self, _request):
        # redis-py 5.0.0 has no aclose.
        await getattr(self.client, "aclose", self.client.close)()
        self.client = None
        return OK
