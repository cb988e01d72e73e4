"""One client host of gaps.py: it acquires one lock of its own, holds it briefly, and repeats.

usage: key_probe.py TTL_MS KIND FIXED_ADDRESS ADDRESS...

Unlike probe.py it keeps its key, so a hold that a server has wrongly kept blocks it.
"""

import logging
import sys
import time
import uuid

from application import FAILURES, write_down
from probe import PAUSE_S, locks

HOLD_S = 0.05


def main(ttl_ms, kind, _, *addresses):
    hold, key = locks(kind, addresses, int(ttl_ms) / 1000), uuid.uuid4().hex
    print("ready", flush=True)
    while True:
        try:
            with hold(key) as token:
                now = time.monotonic()
                write_down(key, "probe", token, now, now)
                time.sleep(HOLD_S)
        except FAILURES as error:
            logging.warning("%s: %s", type(error).__name__, error)
            time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
