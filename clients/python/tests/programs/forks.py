"""A child that leaves its parent's block neither holds nor releases the lock."""

import os
import sys
import warnings

import redis

from redis_lock_client import Lock

warnings.filterwarnings("ignore", ".*multi-threaded")
client = redis.Redis(port=int(os.environ["PORT"]))
with Lock(client, "k") as lock:
    if (child := os.fork()) == 0:
        sys.exit(lock.held)
    assert os.waitpid(child, 0)[1] == 0
    assert client.exists("k")
