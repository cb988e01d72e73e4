"""One of a quorum's three hosts goes away under traffic and returns. No lock may stay blocked.

usage: outage.py FOLDER cut|freeze|restart SECONDS alone|crash short|long

With `crash`, another host crashes once the first votes again. A blocked lock waits for a lease to
expire, so a short run uses a long lease and tolerates the pauses of a busy machine.
"""

import itertools
import sys
import time
from pathlib import Path
from typing import NamedTuple

import sandbox
from contender import KEYS
from history import check, keep_logs, setting_up_history
from stage import Stage

from quorum import ThreeHosts


class Limits(NamedTuple):
    ttl_ms: int
    longest_pause_s: int
    # From the start of the outage. TCP can deliver old packets for twice as long as a cut lasted.
    watch_s: int


LIMITS = {"short": Limits(60_000, 20, 0), "long": Limits(30_000, 5, 120)}


def cut(stage, server, seconds):
    stage.isolate([server.host])
    time.sleep(seconds)
    stage.heal()


def freeze(stage, server, seconds):
    server.freeze()
    stage.tell(f"froze the server on {server}")
    time.sleep(seconds)
    server.thaw()


def restart(stage, server, seconds):
    stage.crash(server)
    time.sleep(seconds)
    stage.restart(server)


FAULTS = {"cut": cut, "freeze": freeze, "restart": restart}


def longest_pause(holds, start):
    """The longest time after `start` for which a lock had no holder: seconds, key, beginning."""
    by_key = itertools.pairwise(sorted(holds, key=lambda hold: (hold.key, hold.since)))
    return max(
        (later.since - earlier.until, later.key, earlier.until - start)
        for earlier, later in by_key
        if later.key == earlier.key and later.since > start
    )


def play(stage, fault, seconds, has_crash, limits):
    """Returns the longest pause."""

    def serve_everybody():
        stage.serve_waiters(KEYS, ["contender"], limits.longest_pause_s + 10)

    first, second, _ = stage.layout.servers
    serve_everybody()
    start = time.monotonic()
    fault(stage, first, seconds)
    stage.layout.wait_until_healthy()
    stage.tell("all nodes vote again")
    # This also ends the holds that were granted without the first host.
    serve_everybody()
    if has_crash:
        stage.crash(second)
    time.sleep(max(0, start + limits.watch_s - time.monotonic()))
    serve_everybody()
    return longest_pause(stage.load.holds(), start)


def main(folder, fault, seconds, then, length):
    limits = LIMITS[length]
    with setting_up_history(folder):
        stage = Stage(ThreeHosts(sandbox.SCRATCH, limits.ttl_ms), None, "contender.py")
    try:
        pause, key, since = play(stage, FAULTS[fault], int(seconds), then == "crash", limits)
    finally:
        keep_logs(Path(folder))
    failures = check(stage)
    if pause > limits.longest_pause_s:
        failures.append(f"{key} was blocked for {pause:.1f} s, from second {since:.0f} on")
    if failures:
        sys.exit("; ".join(failures))
    grants = len(stage.load.holds())
    print(f"{grants} grants, one holder, rising tokens, longest pause {pause:.1f} s")


if __name__ == "__main__":
    main(*sys.argv[1:])
