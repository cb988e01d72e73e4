"""The driver for threads.

An acquisition runs on the main thread if that thread is free, so that a signal can cancel the wait.
Further acquisitions and other requests run on new threads.
"""

import contextlib
import json
import os
import queue
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from redis_lock_client import Lock, LockError, LockLost, MultiLock, close

from . import schedules
from .common import (
    OK,
    connect,
    control,
    describe,
    failure,
    granted,
    keys_of,
    reply,
    result_of_work,
    settings_of,
)
from .listeners import Listeners


class Cancelled(BaseException):
    """Raised by a signal handler, like KeyboardInterrupt and the time limits of task queues."""


class Threads:
    def __init__(self):
        self.clients, self.client = [], None
        self.locks = {}
        self.inspections = {}
        # Maps each re-entrant lock to the single-thread executor on which it is acquired and
        # re-entered.
        self.homes = {}
        self.for_main = queue.SimpleQueue()
        self.main_is_busy = False
        self.interruptible = None
        self.cancelled = set()
        self.listeners = Listeners(self.take_own_lock)
        signal.signal(signal.SIGUSR1, self.interrupt)

    def main(self, first):
        self.serve(first)
        threading.Thread(target=self.read, daemon=True).start()
        while request := self.for_main.get():
            outcome = self.acquire_interruptibly(request)
            self.main_is_busy = False
            reply(request, outcome)

    def read(self):
        for line in sys.stdin:
            request = json.loads(line)
            if request["op"] == "exit":
                self.close(request)
                self.disconnect(request)
                self.for_main.put(None)
                return
            if request["op"] == "acquire" and not self.main_is_busy:
                self.main_is_busy = True
                self.for_main.put(request)
            else:
                threading.Thread(target=self.serve, args=(request,), daemon=True).start()
        os._exit(0)

    def serve(self, request):
        if outcome := self.outcome(request):
            reply(request, outcome)

    def outcome(self, request):
        try:
            return getattr(self, request["op"])(request)
        except Exception as error:
            return failure(error)

    def interrupt(self, *_):
        if self.interruptible in self.cancelled:
            self.cancelled.remove(self.interruptible)
            raise Cancelled

    def acquire_interruptibly(self, request):
        try:
            self.interruptible = request["id"]
            self.interrupt()
            outcome = self.outcome(request)
            self.interruptible = None
        except Cancelled:
            # The signal can come just after the grant.
            lock = self.locks.get(request["id"])
            outcome = granted(request, lock) if lock and lock.held else {"error": "cancelled"}
        return outcome

    def connect(self, request):
        if "seed" in request:
            schedules.count_server_as_near()
            schedules.force_switches(request["seed"])
        self.clients, self.client = connect(request)
        return OK

    def occupy(self, request):
        return control(self.client, request)

    set_reachable = held_keys = occupy

    def revoke(self, request):
        control(self.client, request)
        return self.listeners.events_or_ok(request)

    def observe(self, request):
        return self.listeners.serve(request)

    events = unobserve = observe

    def take_own_lock(self):
        with Lock(self.client, "listener"):
            pass

    def acquire(self, request):
        kind, key = (MultiLock, "keys") if "keys" in request else (Lock, "key")
        lock = self.locks[request["id"]] = kind(self.client, request[key], **settings_of(request))
        if request.get("reentrant"):
            self.homes[lock] = ThreadPoolExecutor(1)
        is_held = self.at_home(lock, lock.try_acquire if request.get("try") else lock.acquire)
        return granted(request, lock if is_held else None)

    def at_home(self, lock, method):
        return self.homes[lock].submit(method).result() if lock in self.homes else method()

    def reenter(self, request):
        lock = self.locks[request["id"]] = self.locks[request["lock"]]
        self.at_home(lock, lock.acquire)
        return {"token": lock.token}

    def resume(self, request):
        lock = self.locks[request["id"]] = Lock.resume(self.client, request["handle"])
        return {"token": lock.token}

    def cancel(self, request):
        self.cancelled.add(request["acquire"])
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        return OK

    def release(self, request):
        return {"held": self.locks[request["lock"]].release()}

    def cancel_release(self, request):
        threading.Thread(target=self.release, args=(request,), daemon=True).start()
        time.sleep(request["ms"] / 1000)
        return OK

    def lost(self, request):
        try:
            while True:
                self.locks[request["lock"]].check()
                time.sleep(0.05)
        except LockLost:
            return {"lost": True}
        except LockError:
            return None

    def held(self, request):
        time.sleep(request["block"] / 1000)
        return {"held": self.locks[request["lock"]].held}

    def extend(self, request):
        self.locks[request["lock"]].extend(request["ttl"] / 1000)
        return OK

    def export(self, request):
        return {"handle": self.locks[request["lock"]].export()}

    def guard(self, request):
        command = request["command"], *request["keys"], *request["args"]
        return {"reply": self.locks[request["lock"]].guard(*command)}

    def inspect(self, request):
        lock = Lock(self.client, request["key"])
        info = lock.inspect()
        self.inspections[request["id"]] = lock, info
        return describe(info)

    def force_release(self, request):
        lock, info = self.inspections[request["inspected"]]
        return {"released": lock.force_release(info.grants[0])}

    def run(self, request):
        @Lock(self.client, request["key"], **settings_of(request))
        def work():
            time.sleep(request["work"] / 1000)
            return result_of_work(request)

        return {"result": work()}

    def contend(self, request):
        lock, inside, counts = Lock(self.client, request["key"]), [], []

        def work(worker):
            for _ in range(request["rounds"]):
                with lock:
                    inside.append(worker)
                    counts.append(len(inside))
                    time.sleep(0.005)
                    inside.remove(worker)

        with ThreadPoolExecutor(request["workers"]) as pool:
            list(pool.map(work, range(request["workers"])))
        return {"entered": len(counts), "most_inside": max(counts)}

    def nest(self, request):
        with contextlib.ExitStack() as stack:
            for key in request["keys"]:
                stack.enter_context(Lock(self.client, key, **settings_of(request)))
        return OK

    def churn(self, request):
        return schedules.churn(self.client, request)

    def hold_many(self, request):
        locks = [Lock(self.client, key, **settings_of(request)) for key in keys_of(request)]
        self.locks[request["id"]] = locks
        for lock in locks:
            lock.acquire()
        return OK

    def release_many(self, request):
        return {"held": sum(lock.release() for lock in self.locks.pop(request["locks"]))}

    def get(self, request):
        self.clients[0].get(request["key"])
        return OK

    def blpop(self, request):
        self.client.blpop(request["key"], 60)
        return OK

    def listen(self, request):
        pubsub = self.client.pubsub(ignore_subscribe_messages=True)
        pubsub.subscribe(request["channel"])
        return {"message": next(pubsub.listen())["data"].decode()}

    def misconfigure(self, request):
        Lock(self.client, "k", **{request["setting"]: "soon"}).acquire()
        return OK

    def close(self, request):
        close(self.client)
        return self.listeners.events_or_ok(request)

    def disconnect(self, _request):
        for client in self.clients:
            client.close()
        self.clients, self.client = [], None
        self.locks.clear()
        return OK
