"""Quick tests, each with a MemoryServer of its own. Prints the most threads that were running."""

import threading

from redis_lock_client import Lock
from redis_lock_client.testing import MemoryServer

most = 0
for _ in range(100):
    server = MemoryServer()
    with Lock(server, "k"):
        assert not Lock(server, "k").try_acquire(wait=0.005)
    most = max(most, threading.active_count())
print(most)
