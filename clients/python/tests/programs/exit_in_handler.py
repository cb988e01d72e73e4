"""A signal interrupts the package, and its handler releases the locks and ends the program."""

import os
import signal
import sys

import redis

from redis_lock_client import Lock

client = redis.Redis(port=int(os.environ["PORT"]))
locks = [Lock(client, f"k{n}", ttl=600) for n in range(int(os.environ.get("LOCKS", "1")))]
for lock in locks:
    lock.acquire()


def stop(*_):
    assert all(lock.release() for lock in locks)
    sys.exit()


signal.signal(signal.SIGTERM, stop)
client.client_pause(int(os.environ.get("PAUSE_MS", "50")), all=False)
with locks[0]._session().runtime.mutex:
    signal.raise_signal(signal.SIGTERM)
