"""The packages over a quorum: many held locks, and many callers. Prints the figures as JSON.

The processes are the conformance drivers, with the newest version of each Redis client. The
argument is the port of a coordinator; quorum/distant.py starts it and puts the nodes at a distance.
"""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

from scale import sized
from trial import Trial
from versions import NEWEST, all_targets

LOCKS, TTL_MS, HOLD_S = sized((1000, 6000, 18), (5, 30_000, 0))
CALLERS = sized(64, 2)
# Of each caller. One lock takes two round trips.
ROUNDS = sized(25, 1)


def lost_locks(driver: Any, prefix: str) -> int:
    def acquire(number: int) -> Any:
        lock = driver.acquire(f"{prefix}:held:{number}", ttl=TTL_MS)
        lock.token()
        return lock

    with ThreadPoolExecutor(32) as pool:
        locks = list(pool.map(acquire, range(LOCKS)))
        time.sleep(HOLD_S)
        return list(pool.map(lambda lock: lock.release(), locks)).count(False)


def rate(driver: Any, prefix: str, callers: int) -> float:
    """Acquisitions a second, when each caller acquires and releases a key of its own."""

    def work(caller: int) -> None:
        for _ in range(ROUNDS):
            lock = driver.acquire(f"{prefix}:{caller}")
            if not (lock.token() and lock.release()):
                raise RuntimeError("a lock was lost")

    with ThreadPoolExecutor(callers) as pool:
        started = time.monotonic()
        list(pool.map(work, range(callers)))
        return callers * ROUNDS / (time.monotonic() - started)


def main(port: int) -> None:
    address = {"kind": "quorum", "port": port, "ports": [port], "password": None, "tls_ca": None}
    targets = [t for t in all_targets() if t.version.name == NEWEST and "variant" not in t.traits]
    # A tracer changes what a request costs the client, and not how many can be under way.
    targets = [t for t in targets if "traced" not in t.client]
    targets = sized(targets, [t for t in targets if t.version.package == "python"][:1])
    if "REDIS_LOCK_NO_BUILD" not in os.environ:
        for version in dict.fromkeys(target.version for target in targets):
            version.run(version.build)
    figures = {}
    for target in targets:
        name = f"{target.version.package}:{target.client}"
        with Trial([target]) as trial:
            driver = trial.driver(SimpleNamespace(address=lambda: address))
            # The held locks also warm the process up.
            figures[name] = {
                "lost": lost_locks(driver, name),
                "one": rate(driver, name, 1),
                "many": rate(driver, name, CALLERS),
            }
        print(name, figures[name], file=sys.stderr, flush=True)
    print(json.dumps(figures))


if __name__ == "__main__":
    main(int(sys.argv[1]))
