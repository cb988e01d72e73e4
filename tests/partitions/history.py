"""One history, inside a sandbox: a layout, the faults that a seed chooses, and the check.

usage: history.py FOLDER LAYOUT SEED short|long

It prints what it does, and last the verdict. After a failure the folder has all logs.
"""

import contextlib
import functools
import random
import shutil
import sys
import traceback
from pathlib import Path

import changes
import checker
import defaults
import faults
import returns
import sandbox
from replicated import Monitored, Sharded
from stage import Stage

from quorum import Quorum, slow_majority
from testkit.repeats import setting_up

# Each opening with its lease in milliseconds. Seeds take them in turn.
OPENINGS = [
    (returns.stale_watcher_takes_over, 5000),
    (returns.original_command_lines, 5000),
    (returns.successor_crosses_over, 16000),
]
QUORUM_TTL_MS = 3000
# The seconds in which all waiters have to be served after the last fault. Sentinel can need several
# elections, and TCP waits up to twice as long as a cut lasted.
FAILOVER_PATIENCE_S = 180
QUORUM_PATIENCE_S = 45


def strike(stage):
    faults.strike(stage, stage.random.uniform(0.2, 1) * stage.layout.longest_fault_s)


def with_failover(kind, home, seed, is_short):
    """Yields the stage, and then plays on it."""
    chance = random.Random(f"{kind.__name__} {seed}")
    opening, ttl_ms = OPENINGS[seed % len(OPENINGS)]
    is_durable = opening is returns.original_command_lines or chance.random() < 0.5
    stage = Stage(kind(home, ttl_ms, is_durable), chance)
    yield stage
    stage.tell(f"{opening.__name__}, {ttl_ms=}, {is_durable=}")
    stage.serve_waiters(["busy"], ["roaming"], FAILOVER_PATIENCE_S)
    opening(stage)
    if is_short and kind is Monitored:
        # Sentinels take a minute to put this right. The old primary ends its pause before.
        stage.wait_for_grant(host="client0")
        return
    stage.heal()
    for _ in range(0 if is_short else 3):
        if chance.random() < 0.7:
            stage.load.wait_for("a lock is granted", [{}], FAILOVER_PATIENCE_S)
        strike(stage)
    stage.serve_all_waiters(["roaming"], FAILOVER_PATIENCE_S)


def with_defaults(kind, home, seed, is_short):
    """Yields the stage, and then plays on it."""
    chance = random.Random(f"{kind.__name__} at the defaults {seed}")
    stage = Stage(kind(home, defaults.TTL_MS, is_durable=False, is_strict=False), chance)
    yield stage
    first = defaults.FAULTS[seed % len(defaults.FAULTS)]
    for fault in [first, *chance.choices(defaults.FAULTS, k=0 if is_short else 2)]:
        stage.serve_waiters(["busy"], ["roaming"], FAILOVER_PATIENCE_S)
        defaults.strike(stage, fault)
    if not is_short:
        stage.serve_all_waiters(["roaming"], FAILOVER_PATIENCE_S)


def with_quorum(size, home, seed, is_short):
    """Yields the stage, and then plays on it."""
    chance = random.Random(f"{size} {seed}")
    delay, is_durable = (0.02, 0.005, 0)[seed % 3], chance.random() < 0.5
    # The delay proxy is late on a busy machine.
    quorum = Quorum(home, QUORUM_TTL_MS, is_durable, size, delay, node_timeout_ms=300)
    stage = Stage(quorum, chance)
    yield stage
    stage.tell(f"{delay=}, {is_durable=}")
    workers = ["roaming", "fixed"]
    if not is_short:
        steps = chance.sample([*changes.ALL, slow_majority, *[strike] * 3], len(changes.ALL) + 4)
    elif size == 3:
        steps = [*changes.ALL, slow_majority]
    else:
        steps = [functools.partial(faults.strike_each, seconds=3), slow_majority]
    for step in steps:
        stage.serve_waiters(["busy"], workers, QUORUM_PATIENCE_S)
        step(stage)
    stage.serve_all_waiters(workers, QUORUM_PATIENCE_S)


LAYOUTS = {
    "sentinel": functools.partial(with_failover, Monitored),
    "cluster": functools.partial(with_failover, Sharded),
    "sentinel-pair": functools.partial(with_defaults, Monitored),
    "cluster-pair": functools.partial(with_defaults, Sharded),
    "quorum3": functools.partial(with_quorum, 3),
    "quorum5": functools.partial(with_quorum, 5),
}


def check(stage):
    """Prints each violation, and returns their kinds."""
    violations = checker.violations(stage.load.holds())
    for fault, holds in violations:
        print(f"{fault}:")
        for hold in holds:
            times = f"from {hold.since - stage.start:.2f} to {hold.until - stage.start:.2f} s"
            print(f"  {hold.worker} on {hold.host} held {hold.key} {times}, token {hold.token}")
    return sorted({fault for fault, _ in violations})


def keep_logs(folder):
    for log in [*sandbox.SCRATCH.glob("*/log"), *sandbox.SCRATCH.glob("*/holds")]:
        shutil.copy(log, folder / f"{log.parent.name}.{log.name}")


@contextlib.contextmanager
def setting_up_history(folder):
    """An error in the block ends the script, and the last line then says that the set-up failed."""
    try:
        with setting_up(sandbox.SCRATCH):
            yield
    except Exception:
        keep_logs(Path(folder))
        raise


def main(folder, layout, seed, length):
    history = LAYOUTS[layout](sandbox.SCRATCH, int(seed), length == "short")
    with setting_up_history(folder):
        stage = next(history)
    failures = []
    try:
        next(history, None)
    except Exception as error:
        traceback.print_exc()
        failures.append(f"{type(error).__name__}: {error}".splitlines()[0])
    # What happened before a step failed can still show two holders.
    failures[:0] = check(stage)
    if failures:
        keep_logs(Path(folder))
        sys.exit("; ".join(failures))
    print(f"{len(stage.load.holds())} grants, one holder, rising tokens")


if __name__ == "__main__":
    main(*sys.argv[1:])
