"""One client host: workers that compete for three locks, and write down when they hold one.

usage: application.py TTL_MS KIND FIXED_ADDRESS ADDRESS...

Each lock has a worker that finds its server as the Redis client does, and one that is tied to a
fixed address, like a client behind a stale proxy. SIGUSR1 makes all holds short from then on, and
SIGUSR2 prints what each thread does.
"""

import faulthandler
import logging
import os
import random
import signal
import sys
import threading
import time
import uuid

import redis
from hosted import PASSWORD, PORT
from load import HOLDS
from redis.cluster import ClusterNode
from redis.exceptions import RedisClusterException

from redis_lock_client import Lock, LockError, Quorum

SHORT_HOLD_S = 0.1
LOOK_EVERY_S = 0.05
FAILURES = (redis.RedisError, RedisClusterException, LockError, OSError)

is_winding_down = threading.Event()


def connect(kind, addresses):
    if kind == "sentinel":
        # Without a timeout of its own, one silent Sentinel hides the others.
        options = {"password": PASSWORD, "socket_timeout": 0.5, "retry": None}
        sentinels = redis.Sentinel([(ip, PORT) for ip in addresses], sentinel_kwargs=options)
        return sentinels.master_for("main", password=PASSWORD)
    if kind == "cluster":
        nodes = [ClusterNode(ip, PORT) for ip in addresses]
        return redis.RedisCluster(startup_nodes=nodes, password=PASSWORD)
    return Quorum([redis.Redis(ip, PORT, password=PASSWORD) for ip in addresses])


def write_down(key, name, token, since, until):
    with open("holds", "a") as holds:
        holds.write(f"{key} {name} {token} {since:.6f} {until:.6f}\n")


def work(name, key, token, is_held, ttl):
    """Writes a line for each moment at which the lock was certainly held. A loss is final."""
    start, length = time.monotonic(), random.uniform(0.5, 1) * HOLDS[key] * ttl
    while True:
        now = time.monotonic()
        if not is_held():
            break
        write_down(key, name, token, start, now)
        if now - start >= (SHORT_HOLD_S if is_winding_down.is_set() else length):
            break
        time.sleep(LOOK_EVERY_S)


def with_package(name, client, key, ttl):
    with Lock(client, key, ttl=ttl) as lock:
        work(name, key, lock.token, lambda: lock.held, ttl)


def with_commands(name, address, key, ttl):
    """Waits in one command for ever. The package would notice a forgotten waiter, and ask again."""
    owner, ttl_ms = uuid.uuid4().hex, int(ttl * 1000)
    with redis.Redis(address, PORT, password=PASSWORD, socket_timeout=None, retry=None) as client:
        token, _ = client.execute_command("LOCK.QACQUIRE", key, owner, ttl_ms, "BLOCK", 0)
        sent = time.monotonic()
        validity = client.execute_command("LOCK.QRENEW", key, owner, ttl_ms, "TOKEN", token)
        work(name, key, token, lambda: time.monotonic() < sent + validity / 1000, ttl)
        client.execute_command("LOCK.QRELEASE", key, owner, "TOKEN", token)


def repeat(hold, name, client, key, ttl):
    while True:
        try:
            hold(name, client, key, ttl)
        except FAILURES as error:
            logging.warning("%s, %s: %s: %s", name, key, type(error).__name__, error)
            time.sleep(1)


def fail(arguments):
    sys.__excepthook__(arguments.exc_type, arguments.exc_value, arguments.exc_traceback)
    os._exit(1)


def main(ttl_ms, kind, fixed, *addresses):
    logging.basicConfig(format="%(asctime)s %(message)s")
    # The working folder has the host's name, so each host gets its own lengths of holds.
    random.seed(f"{os.path.basename(os.getcwd())} {os.environ.get('REDIS_LOCK_SEED', 1)}")
    threading.excepthook = fail
    signal.signal(signal.SIGUSR1, lambda *_: is_winding_down.set())
    faulthandler.register(signal.SIGUSR2)
    workers = [(with_package, "roaming", connect(kind, addresses))]
    if kind == "quorum":
        workers.append((with_commands, "fixed", fixed))
    else:
        workers.append((with_package, "fixed", redis.Redis(fixed, PORT, password=PASSWORD)))
    for worker in workers:
        for key in HOLDS:
            threading.Thread(target=repeat, args=(*worker, key, int(ttl_ms) / 1000)).start()
    print("ready", flush=True)
    while True:
        # A signal that another thread receives would not end an endless wait.
        time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
