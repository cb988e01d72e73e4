"""Uses a lock before and after gevent's patch, as happens with `gunicorn -k gevent --preload`."""

import os
import time
import warnings

import gevent.monkey
import redis

from redis_lock_client import Lock

client = redis.Redis("127.0.0.1", int(os.environ["PORT"]))
lock = Lock(client, "k", ttl=3)
with lock:
    pass
warnings.simplefilter("ignore")
gevent.monkey.patch_all()
steps = []


def work():
    with lock:
        steps.append("in")
        granted = client.pexpiretime("k")
        while len(steps) == 1 and client.pexpiretime("k") == granted:
            time.sleep(0.05)
        steps.append("out")


gevent.joinall([gevent.spawn(work) for _ in range(5)], raise_error=True)
assert steps == ["in", "out"] * 5
