"""Locks in memory, through the package's calls. One list of cases runs on them and on a server.

What the two reply to single requests is in replies.json.
"""

import time

from testkit import wait_until

from .registry import scenario
from .steps import FOR_EVER_MS, assert_cause, hold, occupy, pass_on_in_order, warm_driver, within

SHORT_MS = 3000
CASES = []


class InMemory:
    """A driver on a `MemoryServer`, and the controls that a test has over it."""

    def __init__(self, trial):
        self.driver = warm_driver(trial, self)

    def address(self):
        return {"kind": "memory", "port": 0, "password": None, "tls_ca": None}

    def occupy(self, key):
        self.driver.send("occupy", key=key).ok()

    def revoke(self, key):
        self.driver.send("revoke", key=key).ok()

    def set_reachable(self, reachable):
        self.driver.send("set_reachable", reachable=reachable).ok()

    def held_keys(self):
        return self.driver.send("held_keys").field("keys")


class OnServer:
    """A driver on a real server, and what each control stands for there."""

    def __init__(self, trial):
        self.server = trial.server("--appendonly", "yes", "--appendfsync", "always")
        self.driver = warm_driver(trial, self.server)

    def occupy(self, key):
        occupy(self.server, key)

    def revoke(self, key):
        assert self.server.call("DEL", key) == 1

    def set_reachable(self, reachable):
        (self.server.start_again if reachable else self.server.crash)()

    def held_keys(self):
        return sorted(key.decode() for key in self.server.call("KEYS", "*"))


def case(function):
    """A case starts without locks, and must leave none."""
    CASES.append(function)
    return function


def inspect(driver, key):
    answer = driver.send("inspect", key=key).answer()
    assert "locked" in answer, answer
    return answer


def join_queue(driver, key, **options):
    ahead = inspect(driver, key)["waiters"]
    request = driver.acquire(key, **options)

    def is_queued():
        assert not request.done(), f"it did not wait: {request.answer()}"
        return inspect(driver, key)["waiters"] == ahead + 1

    wait_until(f"{key} has one more waiter", is_queued)
    return request


@case
def held_keys_are_listed(stage, driver):
    second, first = hold(driver, "b"), hold(driver, "a")
    assert stage.held_keys() == ["a", "b"]
    assert first.held()
    assert first.release()
    assert not first.held()
    assert stage.held_keys() == ["b"]
    assert second.release()


@case
def a_try_finds_the_lock_busy(stage, driver):
    stage.occupy("k")
    assert driver.try_acquire("k").token() is None
    assert driver.acquire("k", wait=0).error() == "busy"
    assert stage.held_keys() == ["k"]
    stage.revoke("k")


@case
def a_wait_ends_as_busy(stage, driver):
    stage.occupy("k")
    started = time.monotonic()
    assert driver.acquire("k", wait=300).error() == "busy"
    assert time.monotonic() - started >= 0.29
    assert inspect(driver, "k")["waiters"] == 0
    stage.revoke("k")


@case
def a_waiter_follows_the_other_holder(stage, driver):
    stage.occupy("k")
    waiter = join_queue(driver, "k")
    stage.revoke("k")
    assert waiter.token()
    assert waiter.release()


@case
def a_cancelled_waiter_leaves_the_queue(_, driver):
    lock = hold(driver, "k")
    leaves, stays = join_queue(driver, "k"), join_queue(driver, "k")
    leaves.withdraw()
    assert leaves.error() == "cancelled"
    wait_until("one waiter is left", lambda: inspect(driver, "k")["waiters"] == 1)
    pass_on_in_order([lock, stays])


@case
def callers_exclude_each_other(_, driver):
    answer = driver.send("contend", key="k", workers=4, rounds=5).answer()
    assert (answer.get("entered"), answer.get("most_inside")) == (20, 1), answer


@case
def a_loss_is_told(stage, driver):
    lock = hold(driver, "k", ttl=SHORT_MS)
    told = lock.lost()
    assert lock.held(block=100)
    stage.revoke("k")
    assert told.field("lost")
    assert not lock.held()
    successor = hold(driver, "k")
    assert not lock.release()
    assert successor.release()


@case
def only_a_fixed_lease_runs_out(stage, driver):
    renewed = hold(driver, "renewed", ttl=SHORT_MS)
    started = time.monotonic()
    fixed = hold(driver, "fixed", ttl=SHORT_MS + 200, renew=False)
    waiter = hold(driver, "fixed")
    assert time.monotonic() - started > SHORT_MS / 1000
    assert stage.held_keys() == ["fixed", "renewed"]
    assert not fixed.release()
    assert waiter.release()
    assert renewed.release()


@case
def an_extension_replaces_the_lease(_, driver):
    lock = hold(driver, "k", ttl=FOR_EVER_MS, renew=False)
    for ttl in (20_000, 90_000):
        lock.extend(ttl).ok()
        assert ttl - 15_000 < inspect(driver, "k")["grants"][0]["ttl"] <= ttl
    assert lock.release()


@case
def a_minimum_hold_outlasts_the_release(stage, driver):
    assert hold(driver, "k", ttl=FOR_EVER_MS, hold_at_least=60_000).release()
    assert driver.try_acquire("k").token() is None
    assert 45_000 < inspect(driver, "k")["grants"][0]["ttl"] <= 60_000
    stage.revoke("k")


@case
def reentry_keeps_the_token(stage, driver):
    outer = hold(driver, "k", reentrant=True)
    inner = outer.reenter()
    assert inner.token() == outer.token()
    assert inner.release()
    assert stage.held_keys() == ["k"]
    assert outer.release()


@case
def a_handle_passes_the_lock_on(_, driver):
    sent = hold(driver, "k", handle=True)
    handle = sent.export().field("handle")
    received = driver.resume(handle)
    assert received.token() == sent.token()
    assert received.release()
    assert driver.resume(handle).error() == "lost"


@case
def inspection_shows_what_to_release_by_force(_, driver):
    free = inspect(driver, "k")
    assert (free["locked"], free["waiters"], free["grants"]) == (False, 0, [])
    lock = hold(driver, "k")
    seen = driver.send("inspect", key="k")
    [grant] = seen.field("grants")
    assert seen.field("locked")
    assert grant["owner"]
    assert grant["token"] == lock.token()
    assert driver.send("force_release", inspected=seen.id).field("released")
    assert not inspect(driver, "k")["locked"]
    assert not lock.release()


@case
def a_callback_releases_also_when_it_fails(stage, driver):
    assert driver.run("k").field("result") == 42
    assert stage.held_keys() == []
    assert_cause(driver.run("k", fail=True), "work failed")


@case
def an_owner_does_not_wait_for_itself(_, driver):
    nested = driver.send("nest", keys=["k", "k"], wait=None)
    assert nested.ok() if "reentrant" in driver.traits else nested.error() == "deadlock"


@case
def several_keys_are_taken_together_or_not(stage, driver):
    stage.occupy("b")
    assert driver.acquire_all(["b", "a"], wait=100).error() == "busy"
    wait_until("the first key is free", lambda: stage.held_keys() == ["b"])
    stage.revoke("b")
    lock = driver.acquire_all(["b", "a"])
    assert lock.tokens().keys() == {"a", "b"}
    assert stage.held_keys() == ["a", "b"]
    assert lock.release()


@case
def an_outage_fails_tries_and_ends_leases(stage, driver):
    lock = hold(driver, "k", ttl=SHORT_MS)
    told = lock.lost()
    stage.set_reachable(False)
    waiter = driver.acquire("k")
    assert driver.try_acquire("free").error() == "other"
    assert told.field("lost")
    assert not lock.release()
    assert not waiter.done(), waiter.answer()
    stage.set_reachable(True)
    assert waiter.token() > lock.token()
    assert waiter.release()


def run_cases(trial, stage):
    for each in CASES:
        trial.note(each.__name__)
        each(stage, stage.driver)
        wait_until("no lock is left", lambda: not stage.held_keys())


@scenario(unless="wrapped")
def cases_in_memory(trial):
    run_cases(trial, InMemory(trial))


@scenario(unless="wrapped")
def cases_on_a_server(trial):
    run_cases(trial, OnServer(trial))


@scenario(unless="wrapped")
def controls_act_at_once_or_fail(trial):
    stage = InMemory(trial)
    driver = stage.driver
    assert_cause(driver.send("revoke", key="mistyped"), "mistyped")
    lock = hold(driver, "order:17", ttl=FOR_EVER_MS)
    told = lock.lost()
    assert_cause(driver.send("occupy", key="order:17"), "order:17")
    assert_cause(within(0, lock.guard("INCR", ["n"])), "MemoryServer")
    assert lock.held(block=100)
    stage.revoke("order:17")
    assert not lock.held()
    assert within(0, told).field("lost")
    assert not lock.release()


@scenario(unless="wrapped")
def controls_act_on_every_holder_before_they_return(trial):
    """No step waits, and no renewal is due that could find a loss."""
    stage = InMemory(trial)
    driver = stage.driver
    for key in "abc":
        several = driver.acquire_all(["a", "b", "c"], ttl=FOR_EVER_MS)
        several.tokens()
        told = several.lost()
        assert several.held(block=100)
        stage.revoke(key)
        assert not several.held()
        assert stage.held_keys() == sorted(set("abc") - {key})
        assert within(0, told).field("lost")
        assert not several.release()
        assert stage.held_keys() == []

    for mode in ({"shared": True}, {"limit": 2}):
        holders = [hold(driver, "k", ttl=FOR_EVER_MS, **mode) for _ in range(2)]
        writer = join_queue(driver, "k")
        stage.revoke("k")
        assert stage.held_keys() == ["k"]
        assert not any(holder.held() for holder in holders)
        assert within(0, writer).token()
        assert writer.release()

    outer = hold(driver, "k", ttl=FOR_EVER_MS, reentrant=True)
    inner = outer.reenter()
    inner.token()
    stage.revoke("k")
    assert not inner.held()
    assert not outer.held()

    stage.set_reachable(False)
    assert driver.acquire_all(["x", "y"], wait=0, **{"try": True}).error() == "other"
    assert stage.held_keys() == []
    stage.set_reachable(True)
    assert driver.try_acquire("z").token()
