"""Forks and exits while events are pending for a slow listener. Prints which process got each."""

import multiprocessing
import os
import sys
import threading
import time
import warnings

from redis_lock_client import Lock, add_listener
from redis_lock_client.testing import MemoryServer

warnings.filterwarnings("ignore", ".*multi-threaded")
PARENT = os.getpid()
has_forked = threading.Event()


def listener(event):
    is_parent = os.getpid() == PARENT
    if event.outcome == "lost" and is_parent:
        has_forked.wait()
    if event.outcome in ("lost", "released"):
        time.sleep(float(sys.argv[1]))
        os.write(1, f"{'parent' if is_parent else 'child'} {event.key} {event.outcome}\n".encode())


def lose(*keys):
    server = MemoryServer()
    for key in keys:
        lock = Lock(server, key)
        lock.acquire()
        server.revoke(key)


def in_child():
    inherited.release()
    lose("c")


add_listener(listener)
inherited = Lock(MemoryServer(), "inherited")
inherited.acquire()
lose("a", "b")
child = multiprocessing.get_context("fork").Process(target=in_child)
child.start()
child.join()
has_forked.set()
