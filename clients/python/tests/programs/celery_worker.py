"""A prefork worker whose parent has used the lock object that its children share."""

import os
import time

import celery
import redis

from redis_lock_client import Lock

URL = f"redis://127.0.0.1:{os.environ['PORT']}"
app = celery.Celery("shop", broker=URL)
client = redis.from_url(URL)
lock = Lock(client, "stock")


@app.task
def sell():
    with lock:
        sold = int(client.get("sold"))
        time.sleep(0.02)
        client.set("sold", sold + 1)
    client.rpush("workers", os.getpid())


with lock:
    client.set("sold", 0)
for _ in range(12):
    sell.delay()
app.worker_main(["worker", "--pool=prefork", "--concurrency=3", "--without-mingle"])
