import os

import redis

from redis_lock_client import Lock

with Lock(redis.Redis("127.0.0.1", int(os.environ["PORT"])), "k") as lock:
    print(lock.token)
