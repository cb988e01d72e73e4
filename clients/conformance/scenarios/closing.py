"""Rule 5: closing, and what is left afterwards."""

import time

from testkit import wait_until

from .registry import Reach, scenario
from .steps import (
    ANY_KEEP,
    FOR_EVER_MS,
    GRACE_S,
    SLACK_S,
    SUBSCRIBER_IDLE_S,
    hold,
    occupy,
    pass_on,
    pass_on_in_order,
    queue_up,
    subscribers,
    vacate,
    wait_for_call,
    waiters,
    within,
)


def waiting_driver(trial):
    """Returns a server, a driver, and acquires whose places would never expire."""
    server = trial.server(*ANY_KEEP)
    occupy(server, "k")
    driver = trial.driver(server)
    requests = queue_up(server, driver, "k", 5, keep=FOR_EVER_MS)
    wait_until("the package subscribes", lambda: subscribers(server) == 1)
    return server, driver, requests


@scenario(reach=Reach.PACKAGES)
def close_fails_waiters_and_keeps_holders(trial):
    server, driver, requests = waiting_driver(trial)
    lock = hold(driver, "held", ttl=6000)
    within(GRACE_S, driver.send("close")).ok()
    assert waiters(server) == 0
    assert {within(0, request).error() for request in requests} == {"closed"}
    wait_until("the subscription ends", lambda: subscribers(server) == 0, GRACE_S + SLACK_S)
    driver.send("get", key="x").ok()
    wait_for_call(server, "LOCK.RENEW")
    assert lock.release()


@scenario(reach=Reach.PACKAGES)
def close_on_a_silent_server(trial):
    server, driver, requests = waiting_driver(trial)
    server.freeze()
    within(GRACE_S, driver.send("close")).ok()
    assert {within(0, request).error() for request in requests} == {"closed"}


@scenario(reach=Reach.PACKAGES)
def process_exits_and_leaves_no_place(trial):
    server, driver, _ = waiting_driver(trial)
    driver.send("exit")
    # Sooner than the subscriber would end by itself.
    assert driver.process.wait(SUBSCRIBER_IDLE_S - 1) == 0
    assert waiters(server) == 0


@scenario(needs="final-close")
def closing_the_client_fails_waiters(trial):
    server = trial.server()
    occupy(server, "k")
    driver = trial.driver(server)
    requests = queue_up(server, driver, "k", 3, keep=6000)
    driver.send("disconnect").ok()
    # A client that signals nothing is found closed at the next poll.
    assert {within(2 + GRACE_S, request).error() for request in requests} <= {"closed", "other"}


@scenario(reach=Reach.PACKAGES)
def nothing_is_left_per_client_object(trial):
    server = trial.server(*ANY_KEEP)
    driver = trial.driver(server)

    def use_and_drop():
        lock = hold(driver, "k")
        requests = queue_up(server, driver, "k", 1, keep=FOR_EVER_MS)
        assert lock.release()
        pass_on(requests)
        driver.send("disconnect").ok()

    use_and_drop()
    threads = driver.threads()
    clients = 12
    for _ in range(clients):
        driver.connect(server).ok()
        use_and_drop()
    wait_until("no subscription is left", lambda: not subscribers(server), 2 * SUBSCRIBER_IDLE_S)
    wait_until(
        "only the runner is left", lambda: server.info("clients")["connected_clients"] == "1"
    )
    wait_until("no thread per client is left", lambda: driver.threads() < threads + clients)


@scenario(reach=Reach.PACKAGES)
def idle_subscriber_ends_and_comes_back(trial):
    server, driver, requests = waiting_driver(trial)
    vacate(server, "k")
    pass_on_in_order(requests)
    time.sleep(SUBSCRIBER_IDLE_S)
    wait_until("the subscription ends", lambda: not subscribers(server), SUBSCRIBER_IDLE_S)
    occupy(server, "k")
    requests = queue_up(server, driver, "k", 2, keep=FOR_EVER_MS)
    vacate(server, "k")
    pass_on_in_order(requests)
