"""Over a quorum, requests for different locks do not wait for each other."""

import time
from concurrent.futures import ThreadPoolExecutor

from testkit import wait_until

from .nodes import Quorum, blocked
from .registry import Load, Reach, scenario
from .steps import (
    GRACE_S,
    QUORUM_CONNECTIONS,
    QUORUM_IDLE_S,
    hold,
    pass_on,
    warm_driver,
    within,
)

BEHIND = "renewals are falling behind"
TTL_MS = 6000
CALLERS = 64
# The connections that acquisitions leave to renewals and releases.
RESERVED = 16


def distant_quorum(trial, nodes):
    """Returns a quorum with one coordinator, a driver, and a function that sets the distance."""
    quorum = Quorum(trial, nodes)
    del quorum.entries[1]
    links = quorum.move_nodes_away(trial)

    def set_distance(seconds):
        for link in links:
            link.delay = seconds

    return quorum, warm_driver(trial, quorum), set_distance


def connections(coordinator):
    """All but the runner's."""
    return int(coordinator.info("clients")["connected_clients"]) - 1


@scenario(load=Load.URGENT, reach=Reach.PACKAGES)
def many_locks_are_renewed_side_by_side(trial):
    """Over four connections, one round of renewals would take longer than the lease."""
    quorum, driver, set_distance = distant_quorum(trial, nodes=1)
    idle = connections(quorum.first)
    locks = driver.hold_many("k", 150, ttl=TTL_MS)
    set_distance(0.1)
    requests = [driver.acquire(f"other{number}") for number in range(2 * QUORUM_CONNECTIONS)]

    def all_are_granted():
        assert blocked(quorum.first) <= QUORUM_CONNECTIONS - RESERVED
        return all(request.done() for request in requests)

    wait_until("the other keys are granted", all_are_granted)
    pass_on(requests)
    end = time.monotonic() + TTL_MS / 1000 + 1
    while time.monotonic() < end:
        assert connections(quorum.first) <= idle + QUORUM_CONNECTIONS
        time.sleep(0.1)
    set_distance(0)
    assert locks.release() == 150


@scenario(reach=Reach.PACKAGES)
def overload_is_logged_and_idle_connections_close(trial):
    quorum, driver, set_distance = distant_quorum(trial, nodes=1)
    idle = connections(quorum.first)
    locks = driver.hold_many("k", 5 * QUORUM_CONNECTIONS, ttl=9000)
    set_distance(0.55)
    wait_until("a warning is logged", lambda: BEHIND in trial.log() or "was lost" in trial.log())
    assert "was lost" not in trial.log().partition(BEHIND)[0], "a lock was lost without a warning"
    assert connections(quorum.first) <= idle + QUORUM_CONNECTIONS
    set_distance(0)
    locks.release()
    wait_until("they close", lambda: connections(quorum.first) <= idle, 2 * QUORUM_IDLE_S)


@scenario(load=Load.URGENT, reach=Reach.PACKAGES)
def try_passes_a_silent_coordinator(trial):
    quorum = Quorum(trial, nodes=1)
    driver = warm_driver(trial, quorum)
    quorum.first.freeze()
    for key in ("first", "next"):
        assert within(GRACE_S, driver.try_acquire(key)).token()


@scenario(load=Load.FULL)
def thousand_locks_with_nodes_20_ms_away(trial):
    _, driver, set_distance = distant_quorum(trial, nodes=3)
    set_distance(0.02)
    with ThreadPoolExecutor(16) as pool:
        locks = list(pool.map(lambda key: hold(driver, f"k{key}", ttl=TTL_MS), range(1000)))
    time.sleep(3 * TTL_MS / 1000)
    lost = sum(not lock.held() for lock in locks)
    assert not lost, f"{lost} locks were lost"


@scenario(load=Load.FULL)
def many_callers_with_distant_nodes(trial):
    _, driver, set_distance = distant_quorum(trial, nodes=3)
    # At 20 ms, Python's driver fills a core by starting a thread for each request. The benchmark
    # `distant-quorum` measures that distance without the driver.
    is_slow = trial.target.version.package == "python" and "threads" in trial.target.traits
    set_distance(0.05 if is_slow else 0.02)
    rounds = 40

    def work(caller):
        for _ in range(rounds):
            assert hold(driver, f"k{caller}").release()

    def rate(callers):
        started = time.monotonic()
        with ThreadPoolExecutor(callers) as pool:
            list(pool.map(work, range(callers)))
        return callers * rounds / (time.monotonic() - started)

    one, many = rate(1), rate(CALLERS)
    print(f"       {trial.target}: {one:.1f} locks a second, and {many:.0f} by {CALLERS} callers")
    assert many >= 25 * one
