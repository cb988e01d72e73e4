"""Callers, renewals and slow replies meet in one process, in an order that a seed chooses."""

import random
import time
from concurrent.futures import wait

from driver import Driver, Request
from testkit import Server
from trial import Trial

from .registry import Load, scenario
from .steps import ATTEMPT_TIMEOUT_S, SEED, calls, occupy, owner_of

# Groups of renewed locks. Their leases differ, so that some renewal is always due.
GROUPS = 30
LOCKS_EACH = 10
SHORTEST_TTL_MS = 9000
TTL_STEP_MS = 100

BURST_MS = 400
# What the callers of a burst do. A package may have another path for a caller that is alone, and
# an extension is a renewal that comes as often as the scenario likes.
CASTS = [
    [["try"], ["extend"]],
    [["try", "take"], ["extend"], ["extend"]],
    # More callers than a package has connections, so that they share pipelines.
    [["try", "take"]] * 12,
    [["try", "take", "extend"]] * 4,
]
LONGEST_PAUSES_MS = [0, 1, 3]

# Packages hand a reply over to a worker, or ask again, after 5 to 100 ms.
STALLS_S = [0.003, 0.008, 0.015, 0.06, 0.12]

# A loaded machine gets more time, and not fewer schedules.
FEWEST_ROUNDS = 2000

ALARMS = ["DATA RACE", "Traceback", "Exception in thread", "panicked"]


def start_burst(driver: Driver, cast: list[list[str]], choice: random.Random) -> list[Request]:
    return [
        driver.send(
            "churn",
            seed=choice.getrandbits(31),
            ms=BURST_MS,
            pause=choice.choice(LONGEST_PAUSES_MS),
            does=does,
            busy="taken",
            key=f"own{number}",
        )
        for number, does in enumerate(cast)
    ]


def stall(server: Server, seconds: float) -> None:
    server.freeze()
    time.sleep(seconds)
    server.thaw()


def churn(trial: Trial, seconds: float, stalls: list[float]) -> None:
    choice = random.Random(SEED)
    server = trial.server()
    occupy(server, "taken")
    driver = trial.driver(server, seed=SEED)
    groups = [
        driver.hold_many(f"held{n}:", LOCKS_EACH, ttl=SHORTEST_TTL_MS + n * TTL_STEP_MS)
        for n in range(GROUPS)
    ]

    end, rounds, bursts = time.monotonic() + seconds, 0, 0
    while time.monotonic() < end or rounds < FEWEST_ROUNDS:
        cast = CASTS[bursts % len(CASTS)]
        bursts += 1
        callers = start_burst(driver, cast, choice)
        is_crowd = cast is CASTS[-1]
        waiters = driver.send("contend", key="shared", workers=3, rounds=3) if is_crowd else None
        wait(callers, choice.uniform(0, BURST_MS / 1000))
        stall(server, choice.choice(stalls))
        rounds += sum(caller.field("rounds") for caller in callers)
        if waiters:
            assert (waiters.field("entered"), waiters.field("most_inside")) == (9, 1)

    assert calls(server, "LOCK.ACQUIRE") + calls(server, "LOCK.RENEW") >= rounds
    assert [group.release() for group in groups] == [LOCKS_EACH] * GROUPS, "locks were lost"
    assert owner_of(server, "taken") == "runner"
    assert server.call("KEYS", "*") == [b"taken"]
    assert not [alarm for alarm in ALARMS if alarm in trial.log()]


@scenario(load=Load.HEAVY, unless="wrapped", safety=True)
def for_seconds(trial: Trial) -> None:
    churn(trial, 5, STALLS_S)


@scenario(load=Load.FULL, unless="variant", safety=True)
def for_minutes(trial: Trial) -> None:
    churn(trial, 120, [*STALLS_S * 5, ATTEMPT_TIMEOUT_S + 0.2])
