"""For how long no lock is granted after a planned failover or a crash, beside a plain SET.

A probe on each server sends both over and over, so the figures leave out the time that a client
takes to find the new primary. Each event runs with the defaults and one replica, and with the
strict settings of docs/operate/failures.md and two.
"""

import contextlib
import itertools
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import cargo
from scale import SMOKE, sized
from testkit import ReplyError, runbook, temporary, wait_until
from testkit.deployments import (
    Deployment,
    DurableSingle,
    Installed,
    Monitored,
    Quorum,
    Replicated,
    Sharded,
    Single,
)

ROUNDS = sized(3, 1)
# After a planned failover, the first grant may come this many seconds after the first SET.
MAX_DELAY_S = 1
# The packages' default. Without `lock.max-ttl`, a pause depends on it.
TTL_MS = 30_000
LEVELS = ("defaults", "strict")


class Outage(NamedTuple):
    """In seconds. `delay` is from the first SET of the server that took over to its first grant."""

    sets: float
    grants: float
    delay: float


class Probe(threading.Thread):
    """Records when a server accepts a SET, and when it grants a free lock."""

    def __init__(self, server: Installed, acquire: str, ttl_ms: int, interval: float) -> None:
        super().__init__(daemon=True)
        self.server, self.acquire, self.ttl_ms, self.interval = server, acquire, ttl_ms, interval
        self.sets: list[float] = []
        self.grants: list[float] = []
        self.is_over = threading.Event()

    def run(self) -> None:
        while not self.is_over.wait(self.interval):
            with contextlib.suppress(OSError), contextlib.closing(self.server.connect()) as client:
                while not self.is_over.wait(self.interval):
                    acquire = f"{self.acquire} {{k}}{uuid.uuid4()} probe {self.ttl_ms}"
                    client.send(["SET {k} v", acquire])
                    for times in (self.sets, self.grants):
                        with contextlib.suppress(ReplyError):
                            if client.read():
                                times.append(time.monotonic())


def longest_gap(series: list[list[float]]) -> float:
    return max(b - a for a, b in itertools.pairwise(sorted(itertools.chain(*series))))


def measure(deployment: Deployment, event: Callable[[], None], interval: float) -> Outage:
    acquire = "LOCK.QACQUIRE" if isinstance(deployment, Quorum) else "LOCK.ACQUIRE"
    ttl_ms = min(TTL_MS, deployment.max_ttl_ms)
    probes = [Probe(server, acquire, ttl_ms, interval) for server in deployment.servers]

    def wait_for_grants() -> None:
        # More than one, since a reply from before the event can still be on its way.
        wanted = sum(len(probe.grants) for probe in probes) + 10
        wait_until("grants", lambda: sum(len(probe.grants) for probe in probes) >= wanted, 180)

    with contextlib.ExitStack() as stack:
        for probe in probes:
            probe.start()
            stack.callback(probe.join)
            stack.callback(probe.is_over.set)
        wait_for_grants()
        event()
        wait_for_grants()
    last = max(probes, key=lambda probe: probe.grants[-1:])
    return Outage(
        longest_gap([probe.sets for probe in probes]),
        longest_gap([probe.grants for probe in probes]),
        last.grants[0] - last.sets[0],
    )


def at_level[D: Deployment](level: str, layout: type[D]) -> type[D]:
    changes = {"is_protected": False, "replicas": 1} if level == "defaults" else {}
    return type(layout.__name__, (layout,), changes)


def hooked_restart(deployment: Replicated, program: Path) -> None:
    """Restarts the primary as systemd does with the stop hook."""
    primary = deployment.primary()
    runbook.run(deployment, f"redis-lock failover --before-stop --url redis://{primary}", program)
    primary.shut_down()
    primary.start_again()


def planned(
    level: str,
    layout: type[Replicated],
    steps: Callable[[Replicated, Path], None],
    flavour: str,
    program: Path,
) -> float:
    """Prints a row for a planned change of the primary, and returns the longest delay."""
    outages = []
    for _ in range(ROUNDS):
        # A new one each time, since a cluster does not replace the same primary twice in a row.
        with temporary(at_level(level, layout), flavour, timeout_s=sized(5, 30)) as deployment:
            deployment.wait_for_replicas()
            runbook.await_supervisors(deployment)
            event = partial(steps, deployment, program)
            outages.append(measure(deployment, event, interval=0.005))
    cells = (f"{median(times):.2f} ({max(times):.2f})" for times in zip(*outages, strict=True))
    print_row(flavour, f"{level}, {layout.__name__}, {steps.__name__}", *cells)
    return max(outage.delay for outage in outages)


def crash(deployment: Deployment) -> None:
    deployment.servers[0].crash()
    if isinstance(deployment, Single):
        deployment.servers[0].start_again()


def bare_failover(deployment: Monitored) -> None:
    deployment.sentinels[0].call("SENTINEL", "FAILOVER", "main")
    old = deployment.servers[0]

    def is_demoted() -> bool:
        with contextlib.suppress(ConnectionError):
            return old.info("replication")["role"] == "slave"
        return False

    wait_until("Sentinel demotes the old primary", is_demoted)


class Case(NamedTuple):
    layout: type[Deployment]
    event: Callable[[Any], None]
    timeout_s: int = 5
    max_ttl_ms: int = 60000
    levels: tuple[str, ...] = LEVELS


def unplanned(flavour: str, level: str, case: Case) -> None:
    layout = at_level(level, case.layout)
    limits = {"timeout_s": case.timeout_s, "max_ttl_ms": case.max_ttl_ms}
    with temporary(layout, flavour, **limits) as deployment:
        for server in deployment.servers if level == "strict" else []:
            # As `redis-lock setup` does, whatever the timeout.
            server.call("CONFIG", "SET", "min-replicas-max-lag", 2)
        outage = measure(deployment, partial(case.event, deployment), interval=0.05)
    name = f"{level}, {layout.__name__}, {case.event.__name__}, {case.timeout_s} s"
    name += f", max-ttl {case.max_ttl_ms}" * (level == "strict")
    print_row(flavour, name, f"{outage.sets:.1f}", f"{outage.grants:.1f}")


def print_row(server: str, event: str, *cells: str) -> None:
    print(f"{server:14}{event:56}" + "".join(f"{cell:>17}" for cell in cells), flush=True)


def main(servers: list[str]) -> None:
    program = cargo.program()
    print_row(
        "server", "seconds: median (longest)", "without SET", "without grant", "grant after SET"
    )
    changes = [
        (Replicated, runbook.fail_over),
        (Monitored, runbook.fail_over),
        (Sharded, runbook.fail_over),
        (Monitored, hooked_restart),
        (Sharded, hooked_restart),
    ]
    delays = [
        planned(level, layout, steps, server, program)
        for server in servers
        for layout, steps in sized(changes, changes[:1])
        for level in LEVELS
    ]
    cases = [
        Case(DurableSingle, crash),
        Case(Single, crash),
        Case(Monitored, crash),
        Case(Monitored, crash, timeout_s=30),
        Case(Monitored, crash, max_ttl_ms=10000, levels=("strict",)),
        Case(Monitored, bare_failover),
        Case(Sharded, crash),
        Case(Sharded, crash, timeout_s=15),
        Case(Quorum, crash, levels=("strict",)),
    ]
    runs = [(level, case) for case in sized(cases, cases[:1]) for level in case.levels]
    # These wait out quiet times, so they run side by side.
    with ThreadPoolExecutor(len(runs)) as pool:
        list(pool.map(lambda run: unplanned(servers[0], *run), runs))
    if not SMOKE and max(delays) > MAX_DELAY_S:
        raise RuntimeError(f"a first grant came {max(delays):.2f} s after the first SET")
