"""One client host of gaps.py: it acquires and releases a free lock, pauses, and does so again.

usage: probe.py TTL_MS KIND FIXED_ADDRESS ADDRESS...

Each lock has a new key, so that a release that is lost costs nobody a lease.
"""

import contextlib
import logging
import sys
import time
import uuid

from application import FAILURES, connect, write_down
from etcd import EtcdClient

from redis_lock_client import Lock

PAUSE_S = 0.01


def locks(kind, addresses, ttl):
    """A function that holds a key for the length of a block, and gives the token."""
    if kind == "etcd":
        return EtcdClient(addresses).lock
    client = connect(kind, addresses)

    @contextlib.contextmanager
    def hold(key):
        with Lock(client, key, ttl=ttl) as lock:
            yield lock.token

    return hold


def main(ttl_ms, kind, _, *addresses):
    hold = locks(kind, addresses, int(ttl_ms) / 1000)
    print("ready", flush=True)
    while True:
        # The hash tag keeps all keys in the shard that fails.
        key = f"{{k}}{uuid.uuid4().hex}"
        try:
            with hold(key) as token:
                now = time.monotonic()
                write_down(key, "probe", token, now, now)
        except FAILURES as error:
            logging.warning("%s: %s", type(error).__name__, error)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
