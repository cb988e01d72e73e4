"""A greenlet's dropped lock is renewed while the greenlet lives, and expires once it is killed."""

from gevent import monkey

monkey.patch_all()

import logging  # noqa: E402
import os  # noqa: E402

import gevent  # noqa: E402
import redis  # noqa: E402

from redis_lock_client import Lock  # noqa: E402

logging.disable()
client = redis.Redis("127.0.0.1", int(os.environ["PORT"]))
client.config_set("lock.max-ttl", 3000)
client.execute_command("LOCK.QUIET", "END")


def job():
    Lock(client, "k").acquire()
    gevent.sleep(600)


def wait_until(condition):
    with gevent.Timeout(20):
        while not condition():
            gevent.sleep(0.05)


worker = gevent.spawn(job)
wait_until(lambda: client.exists("k"))
granted = client.pexpiretime("k")
wait_until(lambda: client.pexpiretime("k") > granted)
worker.kill()
wait_until(lambda: not client.exists("k"))
