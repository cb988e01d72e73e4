"""Measures what joining a queue costs the server beside unrelated contended locks.

usage: python3 benches/run.py joining

Two servers take turns, one with 500 other contended locks and one with none. A cost is the least
time per command of all rounds, by the server's own statistics.
"""

import sys

from scale import sized
from testkit import MODULE, Client, SocketServer, info, temporary

OTHERS = sized(500, 5)
ROUNDS = sized(50, 1)
MAX_RATIO = sized(2, float("inf"))
JOINS = 20

# The options of the five holders of a lock, and those of the requests that wait.
KINDS = {
    "exclusive lock": ("", ""),
    "semaphore": ("LIMIT 5", "LIMIT 5"),
    "read/write lock": ("SHARED", ""),
}


def acquire(client: Client, key: str, role: str, count: int, mode: str) -> None:
    """Sends requests of `count` owners, which are granted or keep a place."""
    options = f"600000 REQID r QUEUE 60000 {mode}".strip()
    client.send([f"LOCK.ACQUIRE {key} {key}:{role}:{n} {options}" for n in range(count)])
    for _ in range(count):
        client.read()


def cost(client: Client, key: str, kind: str) -> float:
    """Microseconds for one request to join the queue of a new lock."""
    holders, waiters = KINDS[kind]
    acquire(client, key, "holder", 5, holders)
    client.call("CONFIG RESETSTAT")
    acquire(client, key, "waiter", JOINS, waiters)
    stats = {name.lower(): line for name, line in info(client, "commandstats").items()}
    # A key that is no lock sends its waiters away, so the next round starts without them.
    client.call("RPUSH list item")
    client.call(f"RENAME list {key}")
    return float(stats["cmdstat_lock.acquire"].split("usec_per_call=")[1].split(",")[0])


def ratios(flavour: str, others: str) -> list[float]:
    """Prints and returns the ratio for each kind of lock, beside locks of the kind `others`."""
    with (
        temporary(SocketServer, flavour=flavour, modules=[MODULE]) as first,
        temporary(SocketServer, flavour=flavour, modules=[MODULE]) as second,
    ):
        idle, busy = Client(first.socket), Client(second.socket)
        for number in range(OTHERS):
            acquire(busy, f"other:{number}", "holder", 5, KINDS[others][0])
            acquire(busy, f"other:{number}", "waiter", 1, KINDS[others][1])
        found = []
        for number, kind in enumerate(KINDS):
            keys = (f"job:{number}:{turn}" for turn in range(ROUNDS))
            costs = [(cost(idle, key, kind), cost(busy, key, kind)) for key in keys]
            alone, beside = map(min, zip(*costs, strict=True))
            found.append(beside / alone)
            print(f"{found[-1]:5.2f} x {alone:.1f} µs  {flavour} {kind} beside {OTHERS} {others}s")
        return found


def main(flavours: list[str]) -> None:
    for flavour in flavours:
        ratios(flavour, "read/write lock")
        if max(ratios(flavour, "semaphore")) > MAX_RATIO:
            sys.exit(f"semaphores make joining a queue more than {MAX_RATIO} times as costly")
