"""Many locks and waiters in one process go through a write pause and a cut subscription."""

import time

from testkit import wait_until

from .registry import Load, Reach, scenario
from .steps import CROWD, occupy, pass_on, subscribers, vacate, wait_for_call, waiters

TTL_MS = 15_000
PAUSE_MS = 3000
QUEUES = 100

# Far fewer than one per renewal that the pause holds back.
EXTRA_THREADS = 32


def pause_and_cut(trial, count):
    server = trial.server()
    driver = trial.driver(server)
    locks = driver.hold_many("held", count, ttl=TTL_MS)
    keys = [f"queue{number}" for number in range(QUEUES)]
    for key in keys:
        occupy(server, key)
    crowd = CROWD if "threads" in trial.target.traits else count
    requests = [driver.acquire(keys[number % QUEUES]) for number in range(crowd)]
    wait_until("all wait", lambda: waiters(server) == crowd and subscribers(server) == 1)
    threads = driver.threads()

    # The pause begins while renewals are due.
    wait_for_call(server, "LOCK.RENEW")
    server.call("CLIENT", "PAUSE", PAUSE_MS, "WRITE")
    started = time.monotonic()
    assert server.call("CLIENT", "KILL", "TYPE", "pubsub") == 1
    # By then every lease and place from before the pause was either renewed or lost.
    while time.monotonic() < started + TTL_MS / 1000:
        driver.send("get", key="x").ok()
        assert driver.threads() <= threads + EXTRA_THREADS
        time.sleep(0.1)

    assert waiters(server) == crowd, "places were lost"
    for key in keys:
        last = server.call("LOCK.QUEUE", key, "COUNT", crowd // QUEUES)[-1]
        assert last[last.index(b"waited") + 1] >= TTL_MS, "a place was lost and taken anew"
    assert subscribers(server) == 1
    for key in keys:
        vacate(server, key)
    pass_on(requests)
    assert locks.release() == count, "locks were lost"
    assert server.call("DBSIZE") == 0


@scenario(load=Load.URGENT, reach=Reach.PACKAGES, unless="blocks")
def one_thousand(trial):
    pause_and_cut(trial, 1000)


@scenario(load=Load.FULL, unless="blocks few-waiters")
def ten_thousand(trial):
    pause_and_cut(trial, 10_000)
