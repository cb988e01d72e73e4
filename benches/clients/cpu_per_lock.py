"""CPU time of a client process per held lock and per waiter, with 1,000 and with 10,000.

A held lock is acquired, kept for a `ttl` and released. A waiter joins one of 100 queues, waits
for a `keep`, is granted and releases. The processes are the conformance drivers, warmed up by one
round of the larger size, since compiling at run time would flatter that size.
"""

import sys
import time
from collections.abc import Callable
from typing import Any

from scale import SMOKE, sized
from scenarios import steps
from testkit import Server, wait_until
from trial import Trial
from versions import NEWEST, all_targets

FEW, MANY = sized((1000, 10_000), (5, 50))
QUEUES = 100
# Both `ttl` and `keep`.
PERIOD_MS = 10_000
HOLD_S = sized(PERIOD_MS / 1000, 0)
MAX_RATIO = 2

Workload = Callable[[Server, Any, int], None]


def held(_server: Server, driver: Any, count: int) -> None:
    locks = driver.hold_many("held", count, ttl=PERIOD_MS)
    time.sleep(HOLD_S)
    if lost := count - locks.release():
        raise RuntimeError(f"{lost} of {count} locks were lost")


def waiting(server: Server, driver: Any, count: int) -> None:
    keys = [f"queue{number}" for number in range(QUEUES)]
    for key in keys:
        steps.occupy(server, key)
    requests = [driver.acquire(keys[number % QUEUES], keep=PERIOD_MS) for number in range(count)]
    wait_until("all wait", lambda: steps.waiters(server) == count)
    time.sleep(HOLD_S)
    for key in keys:
        steps.vacate(server, key)
    steps.pass_on(requests)


def microseconds_each(workload: Workload, server: Server, driver: Any, count: int) -> float:
    before = driver.cpu_seconds()
    workload(server, driver, count)
    return float(driver.cpu_seconds() - before) / count * 1e6


def main(flavour: str) -> None:
    targets = [t for t in all_targets() if t.version.name == NEWEST and "variant" not in t.traits]
    # The scenarios run every driver, so a smoke run needs only one that has both workloads.
    targets = sized(targets, [t for t in targets if t.matches("python:asyncio")])
    for version in dict.fromkeys(target.version for target in targets):
        version.run(version.build)
    print(f"{'µs of CPU time each':38}{FEW:8}{MANY:8}   ratio")
    too_steep = []
    for target in targets:
        workloads: list[Workload] = [held] if "threads" in target.traits else [held, waiting]
        for workload in workloads:
            with Trial([target]) as trial:
                server = trial.server(flavour=flavour)
                driver = trial.driver(server)
                workload(server, driver, MANY)
                few, many = (microseconds_each(workload, server, driver, n) for n in (FEW, MANY))
            name = f"{target} {workload.__name__}"
            print(f"{name:38}{few:8.0f}{many:8.0f}{many / few:8.2f}", flush=True)
            if many > MAX_RATIO * few:
                too_steep.append(name)
    if too_steep and not SMOKE:
        raise RuntimeError(f"the ratio is above {MAX_RATIO}: {', '.join(too_steep)}")


if __name__ == "__main__":
    main(sys.argv[1])
