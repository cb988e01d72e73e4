"""Uses MemoryServers in several ways. Fails if a thread outlasts one of them."""

import threading
import time

from redis_lock_client import Lock, MultiLock
from redis_lock_client.testing import MemoryServer

# These seconds are fewer than a normal worker's idle time, and fewer than the time to the first
# renewal.
PATIENCE = 3


def release(server):
    with MultiLock(server, ["a", "b"], ttl=60):
        pass


def wait_in_vain(server):
    server.occupy("k")
    assert not Lock(server, "k").try_acquire(wait=0.01)


def extend_and_lose(server):
    lock = Lock(server, "k", ttl=60)
    lock.acquire()
    lock.extend(90)
    server.revoke("k")


for use in release, wait_in_vain, extend_and_lose:
    use(MemoryServer())
    deadline = time.monotonic() + PATIENCE
    while threading.active_count() > 1:
        assert time.monotonic() < deadline, (use.__name__, threading.enumerate())
        time.sleep(0.01)
