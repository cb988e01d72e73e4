"""Runs rounds with the Python libraries. ../workers.py describes the input and the output."""

import base64
import contextlib
import functools
import http.client
import json
import sys
import threading
import time
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "clients/python"), str(ROOT / "tools")]

# Makes the lock of a key. Libraries are imported on demand, so that a process starts quickly.
Locks = Callable[[str], contextlib.AbstractContextManager[object]]


def connect(port: int) -> Any:
    return import_module("redis").Redis("127.0.0.1", port)


def package(port: int) -> Locks:
    return functools.partial(import_module("redis_lock_client").Lock, connect(port))


def redis_py(port: int) -> Locks:
    locks: Locks = connect(port).lock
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


def etcd(port: int) -> Locks:
    """JSON over HTTP, on one connection. All locks share a lease, as those of a session do."""
    connection = http.client.HTTPConnection("127.0.0.1", port)

    def post(path: str, **fields: object) -> Any:
        connection.request("POST", path, json.dumps(fields))
        reply = connection.getresponse()
        text = reply.read()
        assert reply.status == 200, text
        return json.loads(text)

    lease = post("/v3/lease/grant", TTL=600)["ID"]

    @contextlib.contextmanager
    def lock(key: str) -> Iterator[None]:
        held = post("/v3/lock/lock", name=base64.b64encode(key.encode()).decode(), lease=lease)
        yield
        post("/v3/lock/unlock", key=held["key"])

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


LIBRARIES = {
    "redis-lock": package,
    "redis-py": redis_py,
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


def run_round(locks: Locks, key: str, clients: int, hold: int, end: int, deadline: int) -> str:
    times: list[list[int]] = [[] for _ in range(clients)]
    failures: list[Exception] = []

    def contend(own: list[int]) -> None:
        try:
            while not own or now() < end:
                own.append(now())
                with locks(key):
                    own.append(now())
                    if hold:
                        time.sleep(hold / 1e6)
                    own.append(now())
        except Exception as error:
            failures.append(error)
            raise

    threads = [threading.Thread(target=contend, args=(own,), daemon=True) for own in times]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0, deadline - now()) / 1e6)
    return json.dumps({"times": times, "failures": len(failures)})


def main() -> None:
    for line in sys.stdin:
        name, port, key, *numbers = line.rstrip().split("\t")
        print(run_round(open_library(name, int(port)), key, *map(int, numbers)), flush=True)


if __name__ == "__main__":
    main()
