"""Takes a lock on a Python that has no `fork`, as on Windows."""

import importlib
import os

import redis.asyncio

del os.fork, os.register_at_fork
package = importlib.import_module("redis_lock_client")
with package.Lock(redis.Redis(port=int(os.environ["PORT"])), "k") as lock:
    assert lock.held
