"""The asyncio driver. Each lock gets a task, which holds it until a request releases it."""

import asyncio
import contextlib
import json
import os
import sys
import time
from dataclasses import dataclass, field

from redis_lock_client import AsyncLock, AsyncMultiLock, LockLost, aclose

from . import schedules
from .common import (
    OK,
    connect,
    control,
    create_client,
    describe,
    failure,
    granted,
    keys_of,
    reply,
    result_of_work,
    settings_of,
)
from .listeners import Listeners


@dataclass
class Work:
    lock: AsyncLock
    task: asyncio.Task
    is_waiting: bool = True
    was_held: bool = False
    is_ending: bool = False
    release_error: Exception | None = None
    calls: asyncio.Queue = field(default_factory=asyncio.Queue)
    was_told: asyncio.Event = field(default_factory=asyncio.Event)

    async def serve(self):
        """Runs calls on the lock's own task, until it gets None."""
        while call := await self.calls.get():
            method, outcome = call
            try:
                outcome.set_result(await method())
            except Exception as error:
                outcome.set_exception(error)

    async def call(self, method):
        outcome = asyncio.Future()
        self.calls.put_nowait((method, outcome))
        await asyncio.wait([outcome, self.task], return_when=asyncio.FIRST_COMPLETED)
        if not outcome.done():
            raise LockLost("the block has ended")
        return outcome.result()

    def unless_lost(self):
        """Returns the lock, or raises `LockLost` if a loss has ended its block, as real work would
        find.
        """
        if self.was_told.is_set():
            raise LockLost("the block has ended")
        return self.lock


@contextlib.asynccontextmanager
async def trying(lock):
    if not await lock.try_acquire():
        yield None
        return
    yield lock
    if not await lock.release():
        raise LockLost


@contextlib.asynccontextmanager
async def holding(lock):
    """Holds a lock without cancelling the task on a loss, so that scenarios can check the other
    keys.
    """
    await lock.acquire()
    yield lock
    if not await lock.release():
        raise LockLost


class Tasks:
    def __init__(self):
        self.clients, self.client = [], None
        self.work = {}
        self.batches = {}
        self.inspections = {}
        self.reentries = set()
        self.listeners = Listeners(self.start_own_lock)
        self.own_lock = None

    async def main(self, first):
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
        if "seed" in request:
            schedules.count_server_as_near()
        self.clients, self.client = connect(request)
        return OK

    async def occupy(self, request):
        return control(self.client, request)

    set_reachable = held_keys = occupy

    async def revoke(self, request):
        control(self.client, request)
        return self.listeners.events_or_ok(request)

    async def observe(self, request):
        return self.listeners.serve(request)

    events = unobserve = observe

    def start_own_lock(self):
        async def lock_and_release():
            async with AsyncLock(self.client, "listener"):
                pass

        self.own_lock = asyncio.create_task(lock_and_release())

    async def acquire(self, request):
        kind, key = (AsyncMultiLock, "keys") if "keys" in request else (AsyncLock, "key")
        lock = kind(self.client, request[key], **settings_of(request))
        if request.get("try"):
            await self.hold(request, lock, trying(lock))
        else:
            await self.hold(request, lock, holding(lock) if "keys" in request else lock)

    async def resume(self, request):
        lock = await AsyncLock.resume(self.client, request["handle"])
        await self.hold(request, lock, lock)

    async def reenter(self, request):
        work = self.work[request["id"]] = self.work[request["lock"]]
        await work.call(work.lock.acquire)
        self.reentries.add(request["id"])
        return {"token": work.lock.token}

    async def hold(self, request, lock, block):
        work = self.work[request["id"]] = Work(lock, asyncio.current_task())
        try:
            async with block as held:
                work.is_waiting = False
                reply(request, granted(request, held))
                await work.serve()
            work.was_held = True
        except LockLost:
            if not work.is_ending:
                work.was_told.set()
        except asyncio.CancelledError:
            if work.is_waiting:
                reply(request, {"error": "cancelled"})
        except Exception as error:
            if work.is_waiting:
                raise
            work.release_error = error

    async def cancel(self, request):
        work = self.work[request["acquire"]]
        if work.is_waiting:
            work.task.cancel()
        return OK

    async def release(self, request):
        work = self.work[request["lock"]]
        if request["lock"] in self.reentries:
            release = work.lock.release
            return {"held": await (release() if work.task.done() else work.call(release))}
        work.is_ending = True
        work.calls.put_nowait(None)
        await work.task
        if work.release_error:
            raise work.release_error
        return {"held": work.was_held}

    async def cancel_release(self, request):
        work = self.work[request["lock"]]
        work.calls.put_nowait(None)
        await asyncio.sleep(request["ms"] / 1000)
        work.task.cancel()
        return OK

    async def lost(self, request):
        work = self.work[request["lock"]]
        if isinstance(work.lock, AsyncMultiLock):
            while work.lock.held:
                await asyncio.sleep(0.05)
            return None if work.is_ending else {"lost": True}
        await work.was_told.wait()
        return {"lost": True}

    async def held(self, request):
        time.sleep(request["block"] / 1000)
        return {"held": self.work[request["lock"]].lock.held}

    async def extend(self, request):
        await self.work[request["lock"]].unless_lost().extend(request["ttl"] / 1000)
        return OK

    async def export(self, request):
        work = self.work[request["lock"]]
        return {"handle": await work.call(work.lock.export)}

    async def guard(self, request):
        command = request["command"], *request["keys"], *request["args"]
        return {"reply": await self.work[request["lock"]].unless_lost().guard(*command)}

    async def inspect(self, request):
        lock = AsyncLock(self.client, request["key"])
        info = await lock.inspect()
        self.inspections[request["id"]] = lock, info
        return describe(info)

    async def force_release(self, request):
        lock, info = self.inspections[request["inspected"]]
        return {"released": await lock.force_release(info.grants[0])}

    async def run(self, request):
        @AsyncLock(self.client, request["key"], **settings_of(request))
        async def work():
            await asyncio.sleep(request["work"] / 1000)
            return result_of_work(request)

        return {"result": await work()}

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

    async def churn(self, request):
        return await schedules.churn_async(self.client, request)

    async def hold_many(self, request):
        locks = [AsyncLock(self.client, key, **settings_of(request)) for key in keys_of(request)]
        self.batches[request["id"]] = locks
        for lock in locks:
            await lock.acquire()
        return OK

    async def release_many(self, request):
        return {"held": sum([await lock.release() for lock in self.batches.pop(request["locks"])])}

    async def get(self, request):
        await self.clients[0].get(request["key"])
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

    async def close(self, request):
        await aclose(self.client)
        return self.listeners.events_or_ok(request)

    async def disconnect(self, _request):
        # redis-py 5.0.0 has no aclose.
        for client in self.clients:
            await getattr(client, "aclose", client.close)()
        self.clients, self.client = [], None
        return OK
