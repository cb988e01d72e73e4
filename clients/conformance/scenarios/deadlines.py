"""Rule 4: the caller's deadline and cancellation are kept."""

import random
import time
from concurrent.futures import wait

from testkit import wait_until

from .registry import Load, Reach, scenario
from .steps import (
    CANCELLATION_GRACE_S,
    FOR_EVER_MS,
    GRACE_S,
    LONG_MS,
    SEED,
    hold,
    occupy,
    pass_on,
    vacate,
    warm_driver,
    within,
)

CANCELLATIONS = 1000

# Who can hold a lock at the same time: one, readers, or two.
MODES = ({}, {"shared": True}, {"limit": 2})


@scenario(reach=Reach.PACKAGES)
def time_is_over(trial):
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    assert driver.acquire("k", wait=0).error() == "busy"
    assert driver.acquire("k", wait=200).error() == "busy"
    assert server.lock("k")["waiters"] == 0, "a place in the queue was left behind"
    assert lock.release()


@scenario(load=Load.HEAVY, reach=Reach.PACKAGES)
def cancelled_at_any_moment(trial):
    """What is left behind would stay for longer than the runner waits."""
    server = trial.server()
    driver = trial.driver(server)
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    moments = random.Random(SEED)
    for number in range(CANCELLATIONS):
        key = f"k{number}"
        server.call("LOCK.ACQUIRE", key, "runner", FOR_EVER_MS)
        mode = MODES[number % len(MODES)]
        request = driver.acquire(key, ttl=FOR_EVER_MS, keep=FOR_EVER_MS, **mode)
        steps = [request.withdraw, lambda key=key: vacate(server, key)]
        moments.shuffle(steps)
        for step in steps:
            time.sleep(moments.uniform(0, 0.002))
            step()
        if "token" in request.answer():
            assert request.release()
        else:
            assert request.error() == "cancelled", request.answer()
    wait_until("no lock is left behind", lambda: server.call("DBSIZE") == 0)
    wait_until("nobody waits", lambda: server.info("lock")["lock_waiters"] == "0")


@scenario(reach=Reach.PACKAGES)
def server_hangs(trial):
    """Who waits goes on waiting, and nothing is left behind by a caller who did not."""
    server = trial.server()
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    driver = trial.driver(server)
    assert hold(driver, "k").release()
    server.freeze()
    patient = driver.acquire("k")
    impatient = driver.acquire("left", ttl=FOR_EVER_MS, wait=500, keep=FOR_EVER_MS)
    wait([patient], LONG_MS / 1000)
    server.thaw()
    pass_on([patient])
    if "token" in impatient.answer():
        assert impatient.release()
    wait_until("no lock is left behind", lambda: server.call("DBSIZE") == 0)


def keeps_time_limits(driver):
    """No request can be answered. Returns the acquires that had a time limit."""
    cancelled = driver.acquire("cancelled", ttl=FOR_EVER_MS)
    time.sleep(0.2)
    cancelled.withdraw()
    assert within(CANCELLATION_GRACE_S, cancelled).error() == "cancelled"
    return [
        within(ms / 1000 + GRACE_S, driver.acquire(f"k{ms}", ttl=FOR_EVER_MS, wait=ms))
        for ms in (0, 200)
    ]


@scenario(unless="blocks")
def silent_server(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    server.freeze()
    for request in keeps_time_limits(driver):
        assert request.error() == "other", "only the server can say that a lock is busy"
    server.thaw()
    assert hold(driver, "k").release()
    wait_until("no lock is left behind", lambda: server.call("DBSIZE") == 0)


@scenario(needs="pool")
def busy_pool(trial):
    server = trial.server()
    occupy(server, "cancelled")
    driver = warm_driver(trial, server, pool=4)
    for _ in range(4):
        driver.send("blpop", key="jobs")
    wait_until("the pool is busy", lambda: server.info("clients")["blocked_clients"] == "4")
    requests = keeps_time_limits(driver)
    server.call("RPUSH", "jobs", *range(4))
    for request in requests:
        # A package with connections of its own gets the lock.
        if "token" in request.answer():
            assert request.release()
        else:
            assert request.error() == "other", request.answer()
    assert hold(driver, "k").release()
    wait_until("no lock is left behind", lambda: server.call("KEYS", "*") == [b"cancelled"])
