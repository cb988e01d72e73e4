"""One client host of outage.py: a worker for each of a few locks, which all hosts compete for.

usage: contender.py TTL_MS KIND FIXED_ADDRESS ADDRESS...
"""

import logging
import sys
import threading
import time

from application import FAILURES, connect, fail, write_down

from redis_lock_client import Lock

KEYS = [f"order:{number}" for number in range(8)]
HOLD_S = 0.2


def work(client, key, hold_s, ttl):
    while True:
        try:
            with Lock(client, key, ttl=ttl) as lock:
                since = time.monotonic()
                time.sleep(hold_s)
                until = time.monotonic()
                if lock.held:
                    write_down(key, "contender", lock.token, since, until)
        except FAILURES as error:
            logging.warning("%s: %s: %s", key, type(error).__name__, error)
            time.sleep(HOLD_S)


def main(ttl_ms, kind, _, *addresses):
    logging.basicConfig(format="%(asctime)s %(message)s")
    threading.excepthook = fail
    client = connect(kind, addresses)
    for number, key in enumerate(KEYS):
        # Different lengths keep the locks out of step, so a fault finds holders and waiters.
        hold_s = HOLD_S * (0.5 + number / len(KEYS))
        threading.Thread(target=work, args=(client, key, hold_s, int(ttl_ms) / 1000)).start()
    print("ready", flush=True)
    threading.Event().wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
