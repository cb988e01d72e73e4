"""Locks of Python libraries: locks.py WAY ADDRESS. The address is the URL of a server, or the port of
another store.

For a line with a number it takes and releases as many locks, and prints how many nanoseconds that took.
For `WAITERS UNTIL` so many threads take one lock in turns until that time, in microseconds. Then it prints
who and when, for each moment at which one asked for the lock, got it, asked again, and so on, and ends."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import sys
import threading
import time

OWNER, KEY = "python", "bench"


def module(address):
    import redis

    client = redis.Redis.from_url(address)

    @contextlib.contextmanager
    def take():
        assert client.execute_command("LOCK.ACQUIRE", KEY, OWNER, 600000) > 0
        yield
        assert client.execute_command("LOCK.RELEASE", KEY, OWNER) == 1

    return take


def package(address):
    import redis

    sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / "clients/python"))
    from redis_lock_client import Lock

    client = redis.Redis.from_url(address)
    return lambda: Lock(client, KEY)


def redis_py(address):
    import redis

    client = redis.Redis.from_url(address)
    return lambda: client.lock(KEY)


def python_redis_lock(address):
    import redis
    import redis_lock

    client = redis.Redis.from_url(address)
    return lambda: redis_lock.Lock(client, KEY)


def etcd(port):
    """By JSON over HTTP, on one connection. The locks are tied to a lease, as a session has one."""
    connection = http.client.HTTPConnection("127.0.0.1", int(port))

    def ask(path, **fields):
        connection.request("POST", path, json.dumps(fields))
        answer = connection.getresponse()
        text = answer.read()
        assert answer.status == 200, text
        return json.loads(text)

    lease = ask("/v3/lease/grant", TTL=600)["ID"]
    name = base64.b64encode(KEY.encode()).decode()

    @contextlib.contextmanager
    def take():
        key = ask("/v3/lock/lock", name=name, lease=lease)["key"]
        yield
        ask("/v3/lock/unlock", key=key)

    return take


def zookeeper(port):
    from kazoo.client import KazooClient

    client = KazooClient(f"127.0.0.1:{port}", timeout=60)
    client.start(60)
    return lambda: client.Lock(f"/{KEY}", OWNER)


def postgresql(port):
    import psycopg

    connection = psycopg.connect(f"host=127.0.0.1 port={port} user=bench dbname=postgres", autocommit=True)

    @contextlib.contextmanager
    def take():
        assert connection.execute("SELECT pg_try_advisory_lock(1)").fetchone() == (True,)
        yield
        assert connection.execute("SELECT pg_advisory_unlock(1)").fetchone() == (True,)

    return take


WAYS = {
    "module": module,
    "package": package,
    "redis-py": redis_py,
    "python-redis-lock": python_redis_lock,
    "etcd": etcd,
    "zookeeper": zookeeper,
    "postgresql": postgresql,
}


def contend(take, waiters, until):
    events = []

    def note(waiter):
        events.append(f"{waiter} {time.time_ns() // 1000}")

    def wait_in_turns(waiter):
        while True:
            note(waiter)
            is_granted = False
            while not is_granted:
                # Some give up after a while. Whoever needs the lock asks again.
                with contextlib.suppress(Exception), take():
                    is_granted = True
                    note(waiter)

    for waiter in range(waiters):
        threading.Thread(target=wait_in_turns, args=(waiter,), daemon=True).start()
    time.sleep(max(0, until / 1e6 - time.time()))
    print(*events, flush=True)
    os._exit(0)


def main(way, address):
    take = WAYS[way](address)
    for line in sys.stdin:
        count, *until = map(int, line.split())
        if until:
            contend(take, count, *until)
        start = time.perf_counter_ns()
        for _ in range(count):
            with take():
                pass
        print(time.perf_counter_ns() - start, flush=True)


main(*sys.argv[1:])
