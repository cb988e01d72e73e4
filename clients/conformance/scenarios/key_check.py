"""The LOCK.INFO of a long wait, which finds a lock that is named like the application's data."""

import time

from testkit import Cluster, wait_until

from .registry import Reach, scenario
from .steps import calls, occupy, pass_on, prefix_of, waiters, warm_driver

CHECK_DELAY_S = 2
MAX_KEYS = 100
WARNING = "is blocked by a key that never expires"


def warnings(trial):
    return [line for line in trial.log().splitlines() if WARNING in line]


def wait_for_checks(server, count):
    """Returns when `count` callers have waited for long enough to check their keys."""
    wait_until("all wait", lambda: waiters(server) == count)
    time.sleep(CHECK_DELAY_S + 1)


@scenario(reach=Reach.VERSIONS)
def only_data_is_warned_of(trial):
    server, prefix = trial.server(), prefix_of(trial)
    driver = warm_driver(trial, server, prefix=prefix)
    server.call("SET", prefix + "order:17", "paid")
    server.call("SET", prefix + "expiring", "another library", "EX", 600)
    occupy(server, prefix + "leader")
    occupy(server, prefix + "persisted")
    server.call("PERSIST", prefix + "persisted")
    for key in "expiring", "leader", "persisted":
        driver.acquire(key)
    requests = [driver.acquire("order:17") for _ in range(2)]
    wait_for_checks(server, 5)
    wait_until("all are checked", lambda: warnings(trial) and calls(server, "LOCK.INFO") >= 4)
    assert not any(request.done() for request in requests)
    server.call("DEL", prefix + "order:17")
    pass_on(requests)
    [warning] = warnings(trial)
    assert "order:17" in warning and "data or another library's lock" in warning
    assert calls(server, "LOCK.INFO") == 4


@scenario(needs="cluster", reach=Reach.PACKAGES)
def data_in_a_cluster_is_warned_of(trial):
    cluster = trial.start(Cluster)
    cluster.owner_of("order:17").call("HSET", "order:17", "items", 1)
    trial.driver(cluster).acquire("order:17")
    wait_until("it is logged", lambda: warnings(trial))


def checks_of_many_keys(trial, server, count, expected):
    driver, keys = warm_driver(trial, server), [f"k{number}" for number in range(count)]
    for key in keys:
        occupy(server, key)
    requests = [driver.acquire(key) for key in keys]
    wait_for_checks(server, count)
    wait_until("the keys are checked", lambda: calls(server, "LOCK.INFO") >= expected)
    server.call("DEL", *keys)
    pass_on(requests)
    assert calls(server, "LOCK.INFO") == expected
    assert not warnings(trial)


@scenario(reach=Reach.PACKAGES)
def checks_are_bounded(trial):
    checks_of_many_keys(trial, trial.server(), MAX_KEYS + 10, expected=MAX_KEYS)


@scenario()
def a_user_without_the_permission_is_refused_once(trial):
    server = trial.server()
    server.call("ACL", "SETUSER", "default", "-lock.info")
    checks_of_many_keys(trial, server, 5, expected=1)
