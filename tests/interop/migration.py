"""The Python code of docs/reference/migrating.md: old and new programs work at the same time, and no piece of their work
is lost."""

import os
import pathlib
import sys
from concurrent.futures import ThreadPoolExecutor

import redis

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "clients/python"))
from redis_lock_client import Lock  # noqa: E402
from redis_lock_client.compat import RedisPyLock  # noqa: E402

client = redis.Redis(port=int(os.environ["REDIS_PORT"]))
ORDERS = 10


def ship(name):
    """Loses an order that another thread ships meanwhile."""
    shipped = int(client.get(f"shipped:{name}") or 0)
    client.set(f"shipped:{name}", shipped + 1)


def with_redis_py(name):
    with client.lock(name, timeout=30):
        ship(name)


def with_lock_class(name):
    with client.lock(name, timeout=30, lock_class=RedisPyLock):
        ship(name)


def with_package(name):
    with Lock(client, name, ttl=30, renew=False):
        ship(name)


def work(way):
    for _ in range(ORDERS):
        way("python")


ways = [with_redis_py, with_lock_class, with_package] * 2
with ThreadPoolExecutor(len(ways)) as threads:
    list(threads.map(work, ways))
shipped = int(client.getdel("shipped:python"))
assert shipped == ORDERS * len(ways), shipped
