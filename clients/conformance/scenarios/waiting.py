"""The queue: order, notifications, and waiters that leave."""

import math
import socket
import time

from driver import Driver
from testkit import Cluster, wait_until

from .registry import Load, Reach, scenario
from .steps import (
    ANY_KEEP,
    CROWD,
    FOR_EVER_MS,
    LONG_MS,
    LONGEST_KEEP_MS,
    connections_opened,
    hold,
    is_free,
    pass_on,
    pass_on_in_order,
    queue_up,
    subscribers,
    warm_driver,
)

# These packages repeat a request on a new connection before the attempt timeout: Go up to 1 ms
# before its 100 ms have passed, and Rust after the default response timeout of redis-rs.
REPEATS_AFTER_S = {"go": 0.099, "rust": 0.5}


def lock_twenty_times(driver: Driver) -> float:
    """Returns how many seconds the slowest pair of acquire and release took."""
    slowest = 0.0
    for options in ({}, {"renew": False}, {"handle": True}, {"reentrant": True}, {"try": True}) * 4:
        started = time.monotonic()
        assert hold(driver, "k", wait=LONG_MS, **options).release()
        slowest = max(slowest, time.monotonic() - started)
    return slowest


@scenario(load=Load.URGENT)
def two_commands_when_nobody_waits(trial):
    """A stall can repeat a request by design. The count then starts over with new processes."""
    expected = {"lock.acquire": "calls=20", "lock.release": "calls=20"}
    for _ in range(5):
        server = trial.server()
        driver = warm_driver(trial, server)
        server.call("CONFIG", "RESETSTAT")
        slowest = lock_twenty_times(driver)
        seen = {
            name.removeprefix("cmdstat_").lower(): fields.split(",")[0]
            for name, fields in server.info("commandstats").items()
            if "config" not in name
        }
        may_repeat = slowest >= REPEATS_AFTER_S.get(trial.target.version.package, math.inf)
        if not may_repeat or (seen == expected and connections_opened(server) == 0):
            break
        trial.note(f"a lock took {slowest:.3f} s, and the server saw {seen}")
    assert seen == expected, seen
    assert connections_opened(server) == 0


@scenario(reach=Reach.PACKAGES)
def operators_see_which_process_has_a_lock(trial):
    server = trial.server()
    lock = hold(trial.driver(server), "k")
    owner = server.lock("k")["owners"][0].decode()
    assert socket.gethostname() in owner, owner
    assert lock.release()


@scenario(reach=Reach.PACKAGES)
def order_of_arrival(trial):
    """Only notifications can wake these waiters in time: with this `keep`, they poll rarely."""
    server = trial.server()
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    drivers = [trial.driver(server), trial.driver(server)]
    lock = hold(drivers[0], "k")
    requests = []
    for number in range(20):
        requests += queue_up(server, drivers[number % 2], "k", 1, keep=FOR_EVER_MS)
    wait_until(
        "both processes have one subscribed connection",
        lambda: server.call("CLIENT", "LIST", "TYPE", "pubsub").count(b"\n") == 2,
    )
    assert lock.release()
    pass_on_in_order(requests)
    assert is_free(server, "k")


@scenario(reach=Reach.PACKAGES)
def more_waiters_than_connections(trial):
    """Waiting takes no connection from those who work, the holder among them."""
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", CROWD, keep=LONGEST_KEEP_MS)
    assert lock.release()
    pass_on_in_order(requests)


@scenario(reach=Reach.PACKAGES)
def wait_longer_than_time_outs(trial):
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 2)
    # The request that waits last has waited for long.
    wait_until("they waited for long", lambda: server.waited("k")[-1] > LONG_MS)
    assert lock.release()
    pass_on_in_order(requests)


@scenario(reach=Reach.PACKAGES)
def queue_is_full(trial):
    server = trial.server()
    driver = trial.driver(server)
    hold(driver, "k")
    server.call("CONFIG", "SET", "lock.max-waiters-per-key", 1)
    queue_up(server, driver, "k", 1)
    assert driver.acquire("k").error() == "queue-full"


@scenario(load=Load.FULL)
def all_connections_killed(trial):
    """The whole crowd has one second to ask again, for which it needs the machine."""
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", CROWD, keep=LONGEST_KEEP_MS)
    for kind in ("normal", "pubsub"):
        server.call("CLIENT", "KILL", "TYPE", kind)
    assert lock.release()
    pass_on_in_order(requests)


@scenario()
def message_lost(trial):
    """The subscription breaks at the moment of the grant. Whoever subscribes anew asks at once."""
    server = trial.server()
    driver = trial.driver(server)
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    token = server.call("LOCK.ACQUIRE", "k", "runner", FOR_EVER_MS)
    requests = queue_up(server, driver, "k", 1, keep=FOR_EVER_MS)
    wait_until("the package subscribes", lambda: subscribers(server))
    server.call("MULTI")
    server.call("CLIENT", "KILL", "TYPE", "pubsub")
    server.call("LOCK.RELEASE", "k", "runner", "TOKEN", token)
    server.call("EXEC")
    pass_on(requests)


@scenario(reach=Reach.PACKAGES)
def process_killed_while_it_holds(trial):
    server = trial.server()
    victim, driver = warm_driver(trial, server), trial.driver(server)
    hold(victim, "k", ttl=4000)
    requests = queue_up(server, driver, "k", 2)
    victim.kill()
    pass_on_in_order(requests)


@scenario(reach=Reach.PACKAGES)
def process_killed_while_it_waits(trial):
    server = trial.server()
    victim, driver = warm_driver(trial, server), trial.driver(server)
    lock = hold(driver, "k")
    queue_up(server, victim, "k", 1, keep=4000)
    requests = queue_up(server, driver, "k", 2)
    victim.kill()
    assert lock.release()
    pass_on_in_order(requests)


@scenario(needs="cluster")
def notified_by_every_node_of_a_cluster(trial):
    cluster = trial.start(Cluster, *ANY_KEEP)
    driver = trial.driver(cluster)
    # These keys are in different thirds of the slots.
    for key in "abc":
        lock = hold(driver, key)
        requests = queue_up(cluster.owner_of(key), driver, key, 2, keep=FOR_EVER_MS)
        assert lock.release()
        pass_on_in_order(requests)
