"""Several permits of a semaphore at once."""

from testkit import wait_until

from .memory import InMemory, OnServer, inspect, join_queue
from .nodes import Quorum
from .registry import Reach, scenario
from .steps import FOR_EVER_MS, assert_cause, calls, hold, warm_driver


def all_or_none_in_order(stage):
    driver = stage.driver
    three = hold(driver, "k", limit=5, permits=3, ttl=3000)
    assert driver.try_acquire("k", limit=5, permits=3).token() is None
    one = hold(driver, "k", limit=5, permits=1)
    seen = inspect(driver, "k")
    permits = dict(zip((grant["token"] for grant in seen["grants"]), seen["permits"], strict=True))
    assert permits == {three.token(): 3, one.token(): 1}

    large = join_queue(driver, "k", limit=5, permits=4)
    small = join_queue(driver, "k", limit=5)
    large.withdraw()
    assert large.error() == "cancelled"
    assert small.token() > one.token()
    assert driver.try_acquire("k", limit=5).token() is None

    # Longer than the first lease of the three permits, which are renewed together.
    assert driver.acquire("k", limit=5, wait=3500).error() == "busy"
    whole = join_queue(driver, "k", limit=5, permits=5)
    assert three.release()
    assert one.release()
    assert inspect(driver, "k")["waiters"] == 1, "five permits were granted beside a holder"
    assert small.release()
    assert whole.token()
    assert whole.release()

    sent = hold(driver, "k", limit=2, permits=2, handle=True)
    received = driver.resume(sent.export().field("handle"))
    assert received.token() == sent.token()
    assert driver.try_acquire("k", limit=2).token() is None
    assert received.release()

    lock = hold(driver, "k", limit=2, permits=2, ttl=3000)
    told = lock.lost()
    stage.revoke("k")
    assert told.field("lost")
    assert not lock.release()
    assert_cause(driver.acquire("k", limit=FOR_EVER_MS, permits=1001), "permits")
    wait_until("no lock is left", lambda: not stage.held_keys())


@scenario(reach=Reach.PACKAGES, safety=True)
def on_a_server(trial):
    all_or_none_in_order(OnServer(trial))


@scenario(reach=Reach.PACKAGES, unless="wrapped")
def in_memory(trial):
    all_or_none_in_order(InMemory(trial))


@scenario(reach=Reach.PACKAGES)
def bad_permits_are_refused_before_a_request(trial):
    server = trial.server()
    driver = trial.driver(server)
    for options in (
        {"permits": 2},
        {"permits": 2, "shared": True},
        {"permits": 3, "limit": 2},
        {"permits": 0, "limit": 2},
    ):
        assert_cause(driver.acquire("k", **options), "permits")
    assert calls(server, "LOCK.ACQUIRE") == 0
    over_a_quorum = warm_driver(trial, Quorum(trial, nodes=1))
    assert_cause(over_a_quorum.acquire("k", limit=2, permits=2), "quorum")
