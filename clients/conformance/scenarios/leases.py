"""Fixed leases, extension and the minimum hold."""

import time

from testkit import wait_until

from .registry import Reach, scenario
from .steps import (
    FOR_EVER_MS,
    assert_cause,
    assert_lasts,
    calls,
    hold,
    is_free,
    occupy,
    queue_up,
    vacate,
    warm_driver,
)


@scenario(reach=Reach.PACKAGES, safety=True)
def extend_replaces_the_lease(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    locks = {}
    for renew in (True, False):
        for name, before, after in (("longer", 4500, FOR_EVER_MS), ("shorter", FOR_EVER_MS, 4500)):
            locks[name, renew] = hold(driver, f"{name}-{renew}", ttl=before, renew=renew)
            locks[name, renew].extend(after).ok()
    time.sleep(4.6)
    assert not locks.pop(("shorter", False)).held()
    assert is_free(server, "shorter-False")
    assert 0 < server.lock("shorter-True")["ttl"] <= 4500
    for key in ("longer-True", "longer-False"):
        assert server.lock(key)["ttl"] > FOR_EVER_MS / 2, "a renewal undid the extension"
    assert all(lock.release() for lock in locks.values())


@scenario(reach=Reach.PACKAGES, safety=True)
def refusals_keep_the_lock(trial):
    server = trial.server("--lock.max-ttl", 60_000)
    server.call("LOCK.QUIET", "END")
    driver = trial.driver(server)
    assert_cause(driver.acquire("k", ttl=5000, hold_at_least=5001), "hold.?at.?least")
    assert calls(server, "LOCK.ACQUIRE") == 0
    assert_cause(driver.acquire("k", ttl=90_000, hold_at_least=90_000), "max-ttl")
    lock = hold(driver, "k", ttl=6000)
    assert_cause(lock.extend(90_000), "max-ttl")
    end = server.call("PEXPIRETIME", "k")
    wait_until("the lease changes", lambda: server.call("PEXPIRETIME", "k") != end)
    assert lock.held(), "renewals did not go on with the former ttl"
    server.call("DEL", "k")
    assert lock.extend(6000).error() == "lost"
    assert not lock.held()


@scenario(reach=Reach.PACKAGES)
def minimum_hold_outlasts_the_release(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    for renew in (True, False):
        key, asked = f"k-{renew}", time.monotonic()
        lock = hold(driver, key, ttl=FOR_EVER_MS, hold_at_least=60_000, renew=renew)
        time.sleep(0.5)
        assert lock.release()
        assert not lock.held()
        assert_lasts(server, key, asked, 60_000)
        assert server.lock(key)["ttl"] < 59_600, "the hold did not count from the grant"
        assert driver.acquire(key, wait=0).error() == "busy"

    asked = time.monotonic()
    hold(driver, "shortened", ttl=FOR_EVER_MS, hold_at_least=60_000).extend(5000).ok()
    assert_lasts(server, "shortened", asked, 60_000)

    lock = hold(driver, "over", hold_at_least=100)
    time.sleep(0.2)
    assert lock.release()
    assert calls(server, "LOCK.RELEASE") > 0
    assert is_free(server, "over")


@scenario(reach=Reach.PACKAGES)
def minimum_hold_outlasts_a_crash_after_waiting(trial):
    server = trial.server()
    driver = trial.driver(server)
    occupy(server, "k")
    [lock] = queue_up(server, driver, "k", 1, ttl=60_000, hold_at_least=60_000)
    time.sleep(0.5)
    freed = time.monotonic()
    vacate(server, "k")
    lock.token()
    driver.kill()
    assert_lasts(server, "k", freed, 60_000)
