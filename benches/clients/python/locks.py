"""Runs rounds with the Python libraries. ../workers.py describes the input and the output."""

import asyncio
import base64
import contextlib
import functools
import http.client
import itertools
import json
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "clients/python"), str(ROOT / "tools")]

# Makes the lock of a key, for `with` or `async with`. Libraries are imported on demand, so that a
# process starts quickly.
Locks = Callable[[str], Any]

QUORUM_TTL_S = 6
REQUEST_IDS = itertools.count()


def connect(port: int, module: str = "redis") -> Any:
    return import_module(module).Redis(host="127.0.0.1", port=port)


def package(port: int, lock: str = "Lock", module: str = "redis") -> Locks:
    lock_type = getattr(import_module("redis_lock_client"), lock)
    return functools.partial(lock_type, connect(port, module))


def quorum(port: int, lock: str = "Lock", module: str = "redis") -> Locks:
    ours = import_module("redis_lock_client")
    coordinators = ours.Quorum([connect(port, module)])
    return functools.partial(getattr(ours, lock), coordinators, ttl=QUORUM_TTL_S)


def shipped_quorum(port: int) -> Locks:
    """As the user that packaging/quorum.conf has for applications."""
    ours, redis = import_module("redis_lock_client"), import_module("redis")
    host = redis.Redis("127.0.0.1", port, username="application", password="bench")
    return functools.partial(ours.Lock, ours.Quorum([host]), ttl=QUORUM_TTL_S)


class BareLock:
    """The two commands of a package's free lock, and nothing else."""

    def __init__(self, client: Any, key: str) -> None:
        self.send = client.execute_command
        self.key = key
        self.id = f"{next(REQUEST_IDS):032x}"

    def __enter__(self) -> None:
        self.token = self.send("LOCK.ACQUIRE", self.key, self.id, 30_000, "REQID", self.id)

    def __exit__(self, *_: object) -> None:
        assert self.send("LOCK.RELEASE", self.key, self.id, "TOKEN", self.token) == 1

    async def __aenter__(self) -> None:
        self.token = await self.send("LOCK.ACQUIRE", self.key, self.id, 30_000, "REQID", self.id)

    async def __aexit__(self, *_: object) -> None:
        assert await self.send("LOCK.RELEASE", self.key, self.id, "TOKEN", self.token) == 1


def bare(port: int, module: str = "redis") -> Locks:
    return functools.partial(BareLock, connect(port, module))


def redis_py(port: int, module: str = "redis") -> Locks:
    locks: Locks = connect(port, module).lock
    return locks


def python_redis_lock(port: int) -> Locks:
    return functools.partial(import_module("redis_lock").Lock, connect(port))


def block(port: int) -> Locks:
    """No library: each thread waits with BLOCK on a socket of its own."""
    client_type = import_module("testkit").Client
    local = threading.local()

    @contextlib.contextmanager
    def lock(key: str) -> Iterator[None]:
        if not hasattr(local, "client"):
            local.client = client_type(port)
        owner = local.client.socket.getsockname()[1]
        assert local.client.call(f"LOCK.ACQUIRE {key} {owner} 600000 BLOCK 0") > 0
        yield
        assert local.client.call(f"LOCK.RELEASE {key} {owner}") == 1

    return lock


class EtcdSession:
    """JSON over HTTP, on one connection. All its locks share a lease."""

    def __init__(self, port: int) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port)
        self.lease = self.post("/v3/lease/grant", TTL=600)["ID"]

    def post(self, path: str, **fields: object) -> Any:
        self.connection.request("POST", path, json.dumps(fields))
        reply = self.connection.getresponse()
        text = reply.read()
        assert reply.status == 200, text
        return json.loads(text)


def etcd(port: int) -> Locks:
    """Callers with the same lease would not exclude each other, so each has a session."""
    idle: list[EtcdSession] = []

    @contextlib.contextmanager
    def lock(key: str) -> Iterator[None]:
        try:
            session = idle.pop()
        except IndexError:
            session = EtcdSession(port)
        name = base64.b64encode(key.encode()).decode()
        held = session.post("/v3/lock/lock", name=name, lease=session.lease)
        yield
        session.post("/v3/lock/unlock", key=held["key"])
        idle.append(session)

    return lock


def zookeeper(port: int) -> Locks:
    client = import_module("kazoo.client").KazooClient(f"127.0.0.1:{port}", timeout=60)
    client.start(60)
    return lambda key: client.Lock(f"/{key}")


def postgresql(port: int) -> Locks:
    address = f"host=127.0.0.1 port={port} user=bench dbname=postgres"
    connection = import_module("psycopg").connect(address, autocommit=True)

    @contextlib.contextmanager
    def lock(_key: str) -> Iterator[None]:
        assert connection.execute("SELECT pg_try_advisory_lock(1)").fetchone() == (True,)
        yield
        assert connection.execute("SELECT pg_advisory_unlock(1)").fetchone() == (True,)

    return lock


LIBRARIES: dict[str, Callable[[int], Locks]] = {
    "redis-lock": package,
    "quorum": quorum,
    "quorum.conf": shipped_quorum,
    "bare-commands": bare,
    "redis-py": redis_py,
    "redis-lock (asyncio)": lambda port: package(port, "AsyncLock", "redis.asyncio"),
    "quorum (asyncio)": lambda port: quorum(port, "AsyncLock", "redis.asyncio"),
    "bare-commands (asyncio)": lambda port: bare(port, "redis.asyncio"),
    "redis-py (asyncio)": lambda port: redis_py(port, "redis.asyncio"),
    "python-redis-lock": python_redis_lock,
    "BLOCK": block,
    "etcd": etcd,
    "zookeeper": zookeeper,
    "postgresql": postgresql,
}


@functools.cache
def open_library(name: str, port: int) -> Locks:
    return LIBRARIES[name](port)


def now() -> int:
    return time.monotonic_ns() // 1000


@functools.cache
def event_loop() -> asyncio.AbstractEventLoop:
    """It keeps running between rounds, as that of an application would."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


class Round:
    def __init__(self, locks: Locks, key: str, clients: int, hold: int, end: int) -> None:
        self.locks = locks
        self.hold_s = hold / 1e6
        self.end = end
        self.clients: list[tuple[str, list[int]]] = [
            (key.replace("#", str(client)), []) for client in range(clients)
        ]
        self.failures: list[Exception] = []

    @contextlib.contextmanager
    def noting_failure(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            if not self.failures:
                traceback.print_exc()
            self.failures.append(error)

    def run_threads(self, deadline: int) -> None:
        started = threading.Event()

        def contend(key: str, own: list[int]) -> None:
            started.wait()
            with self.noting_failure():
                while not own or now() < self.end:
                    own.append(now())
                    with self.locks(key):
                        own.append(now())
                        if self.hold_s:
                            time.sleep(self.hold_s)
                        own.append(now())

        threads = [threading.Thread(target=contend, args=own, daemon=True) for own in self.clients]
        for thread in threads:
            thread.start()
        started.set()
        for thread in threads:
            thread.join(max(0, deadline - now()) / 1e6)

    async def run_tasks(self, deadline: int) -> None:
        async def contend(key: str, own: list[int]) -> None:
            with self.noting_failure():
                while not own or now() < self.end:
                    own.append(now())
                    async with self.locks(key):
                        own.append(now())
                        if self.hold_s:
                            await asyncio.sleep(self.hold_s)
                        own.append(now())

        tasks = [asyncio.create_task(contend(*own)) for own in self.clients]
        await asyncio.wait(tasks, timeout=max(0, deadline - now()) / 1e6)


def main() -> None:
    for line in sys.stdin:
        name, port, key, *numbers = line.rstrip().split("\t")
        clients, hold, end, deadline = map(int, numbers)
        work = Round(open_library(name, int(port)), key, clients, hold, end)
        if name.endswith("(asyncio)"):
            asyncio.run_coroutine_threadsafe(work.run_tasks(deadline), event_loop()).result()
        else:
            work.run_threads(deadline)
        times = [own for _, own in work.clients]
        print(json.dumps({"times": times, "failures": len(work.failures)}), flush=True)


if __name__ == "__main__":
    main()
