"""Listeners hear once of each acquisition and each hold, and cannot cost a lock."""

import time
from collections import Counter

from testkit import wait_until

from .memory import InMemory, OnServer, join_queue
from .nodes import Quorum
from .registry import Load, Reach, scenario
from .steps import FOR_EVER_MS, GRACE_S, SLACK_S, assert_cause, hold, warm_driver, within

SHORT_MS = 3000
# Long enough to tell a wait from a hold, in the times that the events report.
PAUSE_MS = 300
# A package keeps this many events for a slow listener, and more only until the oldest is overdue.
ALWAYS_KEPT = 1024


class Listener:
    """A listener in the driver that records its events."""

    def __init__(self, driver, ms_per_loss=0):
        self._driver = driver
        does = {"does": "slow", "ms": ms_per_loss} if ms_per_loss else {"does": "record"}
        self._id = driver.send("observe", **does).ok().id
        self._taken = 0

    def _new(self):
        return self._driver.send("events", listener=self._id).field("events")[self._taken :]

    def expect(self, *summaries):
        """Waits for these events, in any order and without others. Returns them in this order."""
        wait_until(f"the events {summaries} arrive", lambda: len(self._new()) >= len(summaries))
        events = self._new()
        self._taken += len(events)
        by_summary = {
            f"{event['event']} {event['key']} {event['outcome']}": event for event in events
        }
        assert len(events) == len(summaries), events
        assert by_summary.keys() == set(summaries), events
        return [by_summary[summary] for summary in summaries]

    def holds(self, op="events", **fields):
        """Counts the hold events that were recorded when this request returned."""
        events = self._driver.send(op, listener=self._id, **fields).field("events")
        return Counter(f"{e['key']} {e['outcome']}" for e in events if e["event"] == "hold")

    def remove(self):
        self._driver.send("unobserve", listener=self._id).ok()


def grant_and_release(driver, listener):
    lock = hold(driver, "k", reentrant=True)
    [granted] = listener.expect("acquisition k granted")
    inner = lock.reenter()
    inner.token()
    assert inner.release()
    lock.extend(20_000).ok()
    time.sleep(PAUSE_MS / 1000)
    listener.expect()
    assert lock.release()
    [released] = listener.expect("hold k released")
    assert granted["token"] == released["token"] == lock.token()
    assert released["ms"] >= PAUSE_MS, released
    assert released["cause"] is None, released


def busy(driver, listener):
    assert driver.try_acquire("taken").token() is None
    [tried] = listener.expect("acquisition taken busy")
    assert tried["token"] is None, tried
    assert driver.acquire("taken", wait=PAUSE_MS).error() == "busy"
    [waited] = listener.expect("acquisition taken busy")
    assert waited["ms"] >= PAUSE_MS - 10, waited


def several_keys(driver, listener):
    lock = driver.acquire_all(["b", "a"])
    tokens = lock.tokens()
    granted = listener.expect("acquisition a granted", "acquisition b granted")
    assert {event["key"]: event["token"] for event in granted} == tokens
    assert lock.release()
    listener.expect("hold a released", "hold b released")
    assert driver.acquire_all(["a", "taken"], wait=100).error() == "busy"
    listener.expect("acquisition a granted", "acquisition taken busy", "hold a released")


def handle(driver, listener):
    sent = hold(driver, "k", handle=True)
    text = sent.export().field("handle")
    assert sent.release()
    listener.expect("acquisition k granted", "hold k exported")
    received = driver.resume(text)
    assert received.token() == sent.token()
    assert received.release()
    listener.expect("acquisition k granted", "hold k released")
    assert driver.resume(text).error() == "lost"
    listener.expect("acquisition k error")


def expiry(driver, listener):
    """Nobody asks about the lock, and its later release adds no event."""
    lock = hold(driver, "k", ttl=SHORT_MS, renew=False)
    listener.expect("acquisition k granted")
    [lost] = listener.expect("hold k lost")
    assert lost["token"] == lock.token()
    assert "fixed lease" in lost["cause"], lost
    assert not lock.release()
    listener.expect()


def common_events(stage, driver):
    stage.occupy("taken")
    listener = Listener(driver)
    for check in (grant_and_release, busy, several_keys, handle, expiry):
        check(driver, listener)
    return listener


def events_of_a_queue(stage):
    driver = stage.driver
    listener = common_events(stage, driver)

    leaves, stays = join_queue(driver, "taken"), join_queue(driver, "taken", ttl=SHORT_MS)
    leaves.withdraw()
    assert leaves.error() == "cancelled"
    listener.expect("acquisition taken cancelled")
    time.sleep(PAUSE_MS / 1000)
    stage.revoke("taken")
    [granted] = listener.expect("acquisition taken granted")
    assert granted["token"] == stays.token()
    assert granted["ms"] >= PAUSE_MS, granted
    stage.revoke("taken")
    [lost] = listener.expect("hold taken lost")
    assert "the server no longer has it" in lost["cause"], lost
    assert not stays.release()

    nested = driver.send("nest", keys=["k", "k"], wait=None).answer()
    refused = [] if "reentrant" in driver.traits else ["acquisition k deadlock"]
    assert nested.get("error") == ("deadlock" if refused else None), nested
    listener.expect("acquisition k granted", *refused, "hold k released")

    # Only a request that joins the queue sends its keep.
    stage.occupy("taken")
    assert_cause(driver.acquire("taken", keep=FOR_EVER_MS), "keep")
    [failed] = listener.expect("acquisition taken error")
    assert "keep" in failed["cause"].lower(), failed

    listener.remove()
    assert hold(driver, "k").release()
    listener.expect()


@scenario()
def on_a_server(trial):
    events_of_a_queue(OnServer(trial))


@scenario(reach=Reach.PACKAGES, unless="wrapped")
def in_memory(trial):
    events_of_a_queue(InMemory(trial))


@scenario(reach=Reach.PACKAGES)
def over_a_quorum(trial):
    quorum = Quorum(trial, nodes=1)
    common_events(quorum, warm_driver(trial, quorum))


@scenario(reach=Reach.PACKAGES)
def bad_listeners_cost_no_lock(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    for does in ("throw", "lock"):
        driver.send("observe", does=does).ok()
    listener = Listener(driver)
    assert hold(driver, "k").release()
    # The second listener has taken its own lock when it heard of the release.
    listener.expect(
        "acquisition k granted",
        "hold k released",
        "acquisition listener granted",
        "hold listener released",
    )
    wait_until("the failure is logged", lambda: "listener failed on purpose" in trial.log())
    listener.remove()

    driver.send("observe", does="block").ok()
    kept, first, second = [hold(driver, key, ttl=6000) for key in ("kept", "first", "second")]
    for lock, key in ((first, "first"), (second, "second")):
        told = lock.lost()
        server.call("DEL", key)
        assert within(2, told).field("lost"), "a listener delays the notice of a loss"
    wait_until("a lock is older than its lease", lambda: server.lock("kept")["age"] > 9000)
    assert kept.release()
    assert hold(driver, "k").release()


def lose_at_once(trial, count, ttl):
    driver = trial.driver(trial.server())
    listener = Listener(driver)
    driver.hold_many("k", count, ttl=ttl)
    driver.freeze()
    time.sleep(ttl / 1000)
    driver.thaw()

    def is_over():
        assert "lock events were dropped" not in trial.log()
        return listener.holds().total() >= count

    wait_until("each hold has an event", is_over, interval=0.5)
    assert listener.holds() == Counter(f"k{number} lost" for number in range(count))


@scenario(reach=Reach.PACKAGES, load=Load.HEAVY)
def three_thousand_losses_at_once(trial):
    lose_at_once(trial, 3000, ttl=6000)


@scenario(load=Load.FULL)
def twenty_thousand_losses_at_once(trial):
    lose_at_once(trial, 20_000, ttl=15_000)


@scenario(reach=Reach.PACKAGES, load=Load.HEAVY)
def a_slow_listener_costs_events_but_no_lock(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    Listener(driver, ms_per_loss=50)
    driver.hold_many("k", ALWAYS_KEPT + 500, ttl=6000)
    server.call("FLUSHALL")
    kept = hold(driver, "kept", ttl=6000)

    def drops_events():
        driver.try_acquire("expires", ttl=500, renew=False).answer()
        return "lock events were dropped: " in trial.log()

    wait_until("events are dropped", drops_events, interval=0.5)
    wait_until("a lock is older than its lease", lambda: server.lock("kept")["age"] > 6000)
    assert kept.release()
    within(GRACE_S, driver.send("close")).ok()
    driver.send("exit")
    assert driver.process.wait(2 * GRACE_S + SLACK_S) == 0


@scenario(reach=Reach.PACKAGES, load=Load.URGENT)
def close_waits_for_the_event_of_a_loss(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    listener = Listener(driver, ms_per_loss=200)
    told = hold(driver, "k", ttl=SHORT_MS).lost()
    server.call("DEL", "k")
    assert told.field("lost")
    assert listener.holds("close") == {"k lost": 1}


@scenario(reach=Reach.PACKAGES, load=Load.URGENT, unless="wrapped")
def revoke_waits_for_its_event(trial):
    driver = InMemory(trial).driver
    listener = Listener(driver, ms_per_loss=50)
    hold(driver, "k")
    assert listener.holds("revoke", key="k") == {"k lost": 1}
    driver.acquire_all(["a", "b"]).tokens()
    assert listener.holds("revoke", key="b") == {"k lost": 1, "b lost": 1}


def cancel_a_release(trial, driver, server, stores):
    listener = Listener(driver)
    lock = hold(driver, "k")
    server.freeze()
    driver.send("cancel_release", lock=lock.id, ms=100).ok()
    server.thaw()
    wait_until("the lock is free", lambda: not any(each.call("EXISTS", "k") for each in stores))
    wait_until("the hold has an event", listener.holds)
    assert listener.holds("close") in ({"k released": 1}, {"k abandoned": 1}), listener.holds()
    assert "was lost" not in trial.log()


@scenario()
def a_cancelled_release_is_no_loss(trial):
    server = trial.server()
    cancel_a_release(trial, warm_driver(trial, server), server, [server])


@scenario()
def a_cancelled_release_is_no_loss_on_a_quorum(trial):
    quorum = Quorum(trial, nodes=1)
    cancel_a_release(trial, warm_driver(trial, quorum), quorum.first, quorum.nodes)
