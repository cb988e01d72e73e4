"""Try, run under the lock, re-entry, inspect and force release."""

from testkit import wait_until

from .registry import Reach, scenario
from .steps import (
    FOR_EVER_MS,
    assert_cause,
    calls,
    hold,
    is_free,
    occupy,
    owner_of,
    prefix_of,
    queue_up,
    vacate,
    wait_for_waiters,
)


@scenario(reach=Reach.PACKAGES)
def try_answers_busy_without_an_error(trial):
    server = trial.server()
    driver = trial.driver(server)
    occupy(server, "k")
    patient = driver.try_acquire("k", wait=FOR_EVER_MS)
    wait_for_waiters(server, "k", 1)
    assert driver.try_acquire("k").token() is None
    assert driver.try_acquire("k", wait=200).token() is None
    vacate(server, "k")
    assert patient.token()
    assert patient.release()
    assert driver.try_acquire("k").token()
    server.call("RPUSH", "list", 1)
    assert_cause(driver.try_acquire("list"), "WRONGTYPE|wrong kind")


@scenario(reach=Reach.PACKAGES)
def run_releases_however_the_work_ends(trial):
    server = trial.server()
    driver = trial.driver(server)
    assert driver.run("k").field("result") == 42
    assert is_free(server, "k")
    assert_cause(driver.run("k", fail=True), "work failed")
    assert is_free(server, "k")
    occupy(server, "taken")
    assert driver.run("taken", wait=0).error() == "busy"
    work = driver.run("k", work=3000)
    wait_until("the work has the lock", lambda: server.call("DEL", "k"))
    assert work.error() == "lost", work.answer()


@scenario(reach=Reach.PACKAGES)
def reentry_is_counted_in_the_process(trial):
    server = trial.server()
    driver = trial.driver(server)
    outer = hold(driver, "k", reentrant=True)
    server.call("CONFIG", "RESETSTAT")
    inner = outer.reenter()
    assert inner.token() == outer.token()
    assert inner.release()
    assert not any(calls(server, f"LOCK.{name}") for name in ("ACQUIRE", "RACQUIRE", "RELEASE"))
    assert outer.held()
    assert driver.acquire("k", wait=0, reentrant=True).error() == "busy"
    assert outer.release()
    assert is_free(server, "k")

    outer = hold(driver, "k", reentrant=True)
    server.call("DEL", "k")
    assert outer.extend(30_000).error() == "lost"
    assert outer.reenter().error() == "lost"


def force_release(driver, inspection):
    assert inspection.field("locked")
    return driver.send("force_release", inspected=inspection.id).field("released")


@scenario(reach=Reach.PACKAGES)
def force_release_ends_only_the_inspected_grant(trial):
    server = trial.server()
    prefix = prefix_of(trial)
    key = prefix + "k"
    driver = trial.driver(server, prefix=prefix)
    free = driver.send("inspect", key="k")
    assert (free.field("locked"), free.field("grants")) == (False, [])

    lock = hold(driver, "k")
    [waiter] = queue_up(server, driver, "k", 1, prefix)
    seen = driver.send("inspect", key="k")
    [grant] = seen.field("grants")
    assert (grant["owner"], grant["token"]) == (owner_of(server, key), lock.token())
    assert 1000 < grant["ttl"] <= 30_000
    assert seen.field("waiters") == 1
    assert force_release(driver, seen)
    waiter.token()
    assert not lock.release(), "the holder believes that it held the lock to the end"
    stale = driver.send("inspect", key="k")
    stale.answer()
    assert waiter.release()
    assert not force_release(driver, stale), "its holder had released it"

    occupy(server, key)
    stale = driver.send("inspect", key="k")
    stale.answer()
    server.call("DEL", key)
    occupy(server, key)
    assert not force_release(driver, stale), "it ended a later grant of the same owner"
    server.call("LOCK.RACQUIRE", key, "runner", FOR_EVER_MS)
    assert force_release(driver, driver.send("inspect", key="k"))
    assert is_free(server, key), "a hold of a re-entered lock is left"

    server.call("SET", key, "foreign")
    seen = driver.send("inspect", key="k")
    assert seen.field("grants") == [{"owner": "foreign", "token": None, "ttl": None}]
    assert force_release(driver, seen)
    assert is_free(server, key)

    tokens = {hold(driver, "k", shared=True).token() for _ in range(2)}
    seen = driver.send("inspect", key="k")
    assert {grant["token"] for grant in seen.field("grants")} == tokens
    assert force_release(driver, seen)
    assert server.lock(key)["holders"] == 1
