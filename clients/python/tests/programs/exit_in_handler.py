"""A signal interrupts the package, and its handler releases the locks and ends the program."""

import multiprocessing
import os
import signal
import sys

import redis

from redis_lock_client import Lock


def main():
    client = redis.Redis(port=int(os.environ["PORT"]))
    locks = [Lock(client, f"k{n}", ttl=600) for n in range(int(os.environ.get("LOCKS", "1")))]
    for lock in locks:
        lock.acquire()

    def stop(*_):
        assert all(lock.release() for lock in locks)
        sys.exit()

    signal.signal(signal.SIGTERM, stop)
    client.client_pause(int(os.environ.get("PAUSE_MS", "50")), all=False)
    with locks[0]._session().runtime.mutex:
        signal.raise_signal(signal.SIGTERM)


if os.environ.get("IN_CHILD"):
    child = multiprocessing.get_context("fork").Process(target=main)
    child.start()
    child.join()
    sys.exit(child.exitcode)
main()
