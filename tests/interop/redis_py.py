"""What a fleet member with redis-py's own lock does, told by lines on its input. See fleets.py."""

import os
import sys

import redis
from redis.exceptions import LockError

client = redis.Redis(port=int(os.environ["REDIS_PORT"]))
lock = None


def act(action, key, ttl_ms):
    global lock
    if action in ("try", "wait"):
        lock = client.lock(key, timeout=int(ttl_ms) / 1000, sleep=0.02)
        return lock.acquire(blocking=action == "wait")
    if action == "extend":
        return lock.extend(int(ttl_ms) / 1000, replace_ttl=True)
    lock.release()
    return True


for line in sys.stdin:
    try:
        print("yes" if act(*line.split()) else "no", flush=True)
    except LockError:
        print("no", flush=True)
