"""Takes the process's first lock in a thread, and prints whether the lease was renewed.

With the argument "join", the main thread waits for that thread. Otherwise it ends first.
"""

import os
import sys
import threading
import time

import redis

from redis_lock_client import Lock

client = redis.Redis(port=int(os.environ["PORT"]))
is_joined = sys.argv[1] == "join"


def work() -> None:
    if not is_joined:
        threading.main_thread().join()
    lock = Lock(client, "k", ttl=4.5)
    lock.acquire()
    first_expiry = client.pexpiretime("k")
    while lock.held and client.pexpiretime("k") == first_expiry:
        time.sleep(0.01)
    print("renewed" if client.exists("k") and lock.release() else "lost")


worker = threading.Thread(target=work)
worker.start()
if is_joined:
    worker.join()
