"""Takes a lock in an exit handler, where Python may be unable to start a thread."""

import atexit
import os

import redis

from redis_lock_client import Lock


@atexit.register
def work():
    with lock:
        assert lock.held


lock = Lock(redis.Redis(port=int(os.environ["PORT"])), "k")
