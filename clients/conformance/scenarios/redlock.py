"""The same lock over a quorum."""

import time

from testkit import TIMEOUT_S, wait_until
from trial import Trial

from .nodes import MAX_TTL_MS, Quorum, blocked
from .registry import Load, Reach, scenario
from .steps import (
    CANCELLATION_GRACE_S,
    CONNECTIONS,
    FOR_EVER_MS,
    GRACE_S,
    LONG_MS,
    assert_cause,
    assert_lasts,
    calls,
    connections_opened,
    hold,
    pass_on,
    pass_on_in_order,
    prefix_of,
    wait_for_call,
    warm_application,
    warm_driver,
    within,
)


@scenario()
def waiting_takes_one_connection_and_delays_nothing(trial):
    quorum = Quorum(trial)
    prefix = prefix_of(trial)
    del quorum.entries[1]
    driver = warm_driver(trial, quorum, prefix=prefix)
    warm_application(driver)
    lock = hold(driver, "k", ttl=LONG_MS)
    assert quorum.lock(prefix + "k")["token"] == lock.token()
    # Each waits for longer than its ttl, and than its Redis client's timeout.
    requests = [driver.acquire("k", ttl=LONG_MS) for _ in range(30)]
    wait_until("the head waits", lambda: blocked(quorum.first))
    time.sleep(LONG_MS / 1000)
    assert not any(request.done() for request in requests)
    wait_until("only the head waits", lambda: blocked(quorum.first) == 1)
    assert int(quorum.first.info("clients")["connected_clients"]) <= 2 * CONNECTIONS
    within(0, driver.send("get", key="x")).ok()
    pass_on([within(0, driver.acquire("other"))])
    assert lock.release()
    pass_on(requests)
    quorum.wait_until_empty()


@scenario(load=Load.URGENT, reach=Reach.PACKAGES)
def callers_are_served_in_order_and_processes_take_turns(trial):
    quorum = Quorum(trial)
    del quorum.entries[1]
    driver = warm_driver(trial, quorum)
    quorum.occupy("k")
    requests = [driver.acquire("k")]
    # After a probe, the head has its place and all its connections are open.
    wait_for_call(quorum.first, "LOCK.QINFO")
    for _ in range(3):
        requests.append(driver.acquire("k"))
        # The line cannot be seen from outside, so a whole wait in it separates two arrivals.
        assert driver.acquire("k", wait=400).error() == "busy"
    wait_until("the head waits", lambda: blocked(quorum.first))
    other = quorum.second.connect()
    trial.callback(other.close)
    other.send([f"LOCK.QACQUIRE k runner {FOR_EVER_MS} BLOCK 0"])
    wait_until("the other process waits", lambda: blocked(quorum.second))
    quorum.vacate("k")
    wait_until("the lock is passed on", lambda: quorum.lock("k")["owners"])
    assert quorum.lock("k")["owners"] != [b"runner"], "the later process went first"
    pass_on(requests[:1])
    assert other.read()
    assert not any(request.done() for request in requests[1:])
    quorum.vacate("k")
    pass_on_in_order(requests[1:])


@scenario(load=Load.URGENT, reach=Reach.PACKAGES)
def two_commands_over_a_quorum(trial):
    quorum = Quorum(trial)
    del quorum.entries[1]
    driver = warm_driver(trial, quorum)
    quorum.first.call("CONFIG", "RESETSTAT")
    for _ in range(10):
        assert hold(driver, "k").release()
    seen = [
        calls(quorum.first, f"LOCK.Q{name}") for name in ("ACQUIRE", "RELEASE", "RENEW", "INFO")
    ]
    assert seen == [10, 10, 0, 0], seen
    assert connections_opened(quorum.first) == 0


@scenario(reach=Reach.PACKAGES)
def every_call_works_or_is_refused(trial):
    quorum = Quorum(trial)
    driver = warm_driver(trial, quorum)
    assert_cause(driver.acquire("k", limit=2), "quorum")
    assert_cause(driver.acquire("k", ttl=MAX_TTL_MS + 1), "quorum-max-ttl")
    assert driver.run("run").field("result") == 42
    pass_on([hold(driver, "readers", shared=True) for _ in range(2)])
    assert driver.send("contend", key="many", workers=4, rounds=3).field("most_inside") == 1

    lock = hold(driver, "k", renew=False, reentrant=True)
    assert_cause(lock.guard("INCR", ["n"]), "quorum")
    assert driver.try_acquire("k").token() is None
    pass_on([lock.reenter()])
    asked = time.monotonic()
    lock.extend(FOR_EVER_MS).ok()
    assert_lasts(quorum, "k", asked, FOR_EVER_MS)
    seen = driver.send("inspect", key="k")
    assert [grant["token"] for grant in seen.field("grants")] == [lock.token()]
    assert seen.field("permits") == [1]
    assert driver.send("force_release", inspected=seen.id).field("released")
    assert lock.extend(FOR_EVER_MS).error() == "lost"

    fixed = hold(driver, "fixed", ttl=3000, renew=False)
    told = fixed.lost()
    asked = time.monotonic()
    assert hold(driver, "job", ttl=FOR_EVER_MS, hold_at_least=2000).release()
    quorum.occupy("job")
    assert time.monotonic() - asked >= 2
    assert within(1, told).field("lost")


@scenario(reach=Reach.PACKAGES)
def minimum_hold_as_long_as_the_lease_counts_as_no_loss(trial: Trial) -> None:
    """The release is sent when the hold is over, and so finds the lease expired."""
    quorum = Quorum(trial, nodes=1)
    del quorum.entries[1]
    driver = warm_driver(trial, quorum)

    def count(name: str) -> int:
        return int(quorum.first.info("quorum")[f"quorum_{name}"])

    before = count("releases") + count("stale")
    assert hold(driver, "job", ttl=3000, hold_at_least=3000).release()
    wait_until("the release is answered", lambda: count("releases") + count("stale") > before)
    assert count("lost_leases") == 0


@scenario()
def waiters_that_leave_hold_nothing(trial):
    quorum = Quorum(trial)
    driver = warm_driver(trial, quorum)
    for number in range(20):
        quorum.occupy("k")
        request = driver.acquire("k", ttl=FOR_EVER_MS)
        time.sleep(number * 0.002)
        steps = [request.withdraw, lambda: quorum.vacate("k")]
        for step in steps if number % 2 else reversed(steps):
            step()
        if "token" in within(CANCELLATION_GRACE_S, request).answer():
            assert request.release()
        else:
            assert request.error() == "cancelled", request.answer()
    quorum.occupy("k")
    assert within(0.5 + GRACE_S, driver.acquire("k", wait=500)).error() == "busy"
    requests = [driver.acquire("k", ttl=FOR_EVER_MS) for _ in range(3)]
    assert within(0.5 + GRACE_S, driver.acquire("k", wait=500)).error() == "busy"
    within(GRACE_S, driver.send("close")).ok()
    assert {within(0, request).error() for request in requests} == {"closed"}
    quorum.vacate("k")
    quorum.wait_until_empty()
    driver.send("exit")
    assert driver.process.wait(TIMEOUT_S) == 0
