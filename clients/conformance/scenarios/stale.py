"""Rule 3: what a client knows about its servers is out of date."""

import socket
import time

from testkit import Cluster, Sentinel, wait_until
from testkit.cluster import node_id
from testkit.server import fields_of

from .failover import survives
from .registry import Reach, scenario
from .steps import (
    ANY_KEEP,
    ATTEMPT_TIMEOUT_S,
    FOR_EVER_MS,
    PING_INTERVAL_S,
    SLACK_S,
    hold,
    occupy,
    pass_on,
    pass_on_in_order,
    queue_up,
    subscribed_driver,
    vacate,
    warm_driver,
    within,
)


@scenario(needs="cluster")
def slot_stays_half_moved(trial):
    """The old node answers ASK, and the new one serves only a request that follows ASKING."""
    cluster = trial.start(Cluster)
    driver = trial.driver(cluster)
    lock = hold(driver, "k", ttl=6000)
    source = cluster.owner_of("k")
    source.call("SET", "{k}n", 1)
    target = next(node for node in cluster.nodes if node is not source)
    slot = source.call("CLUSTER", "KEYSLOT", "k")
    target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", node_id(source))
    source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", node_id(target))
    source.call("MIGRATE", "127.0.0.1", target.port, "", 0, 60_000, "KEYS", "k", "{k}n")

    def end_of_lease():
        target.call("ASKING")
        return target.call("PEXPIRETIME", "k")

    end = end_of_lease()
    wait_until("the lease changes", lambda: end_of_lease() != end)
    assert end_of_lease() > end, "no renewal reached the new node"
    assert lock.guard("INCR", ["{k}n"]).field("reply") == 2
    assert lock.release()
    assert hold(driver, "k", wait=0).release()


@scenario()
def subscriber_is_silent(trial):
    """Its connection stays open, and the waiters would poll only after minutes."""
    server = trial.server(*ANY_KEEP)
    proxy = trial.proxy(server)
    driver = subscribed_driver(trial, server, proxy)
    occupy(server, "k")
    requests = queue_up(server, driver, "k", 2, keep=FOR_EVER_MS)
    stall = proxy.stall(rb"\nmessage\r")
    vacate(server, "k")
    stall.wait()
    within(PING_INTERVAL_S + 2 * ATTEMPT_TIMEOUT_S + SLACK_S, requests[0])
    pass_on(requests)


@scenario(needs="sentinel", reach=Reach.PACKAGES)
def sentinel_names_a_demoted_primary(trial):
    sentinel = trial.start(Sentinel, *ANY_KEEP)
    primary = sentinel.primary
    # Bound, so that no server of another scenario gets this port.
    nobody = trial.enter_context(socket.socket())
    nobody.bind(("127.0.0.1", 0))

    def fail_over():
        # Sentinel would cut the old primary's connections, and so hide a client that stays there.
        primary.call("ACL", "SETUSER", "default", "-client|kill", "-slaveof")
        primary.call("REPLICAOF", *nobody.getsockname())
        wait_until("it refuses", lambda: "errorstat_READONLY" in primary.info("errorstats"))
        # The client's first lookup gets the stale answer.
        time.sleep(1.5)
        sentinel.fail_over()

    survives(trial.driver(sentinel), primary, sentinel.replica, fail_over)


@scenario(needs="sentinel", reach=Reach.PACKAGES)
def old_primary_is_back_while_sentinel_is_silent(trial):
    """It grants every lock until Sentinel demotes it, so a client must not return on its own."""
    sentinel = trial.start(Sentinel)
    old, new = sentinel.primary, sentinel.replica
    driver = warm_driver(trial, sentinel)
    old.crash()
    sentinel.wait_until_promoted()
    wait_until(
        "Sentinel has announced the new primary",
        lambda: int(fields_of(sentinel.call("SENTINEL", "MASTER", "main"))["port"]) == new.port,
    )
    new.call("LOCK.QUIET", "END")
    occupy(new, "k")
    # Clients that listen to Sentinel act on the announcement meanwhile.
    time.sleep(SLACK_S)
    sentinel.freeze()
    assert driver.acquire("k", wait=0).error()
    old.start_again()
    # Its own pause would hide a client that returns too early.
    old.call("LOCK.QUIET", "END")
    assert "error" in driver.acquire("k", wait=2000).answer(), "the old primary granted the lock"
    sentinel.thaw()
    vacate(new, "k")
    lock = hold(driver, "k")
    assert new.lock("k")["token"] == lock.token()


def notified_at_once(trial, deployment, primary):
    driver = trial.driver(deployment, replica_reads=True)
    for _ in range(3):
        lock = hold(driver, "k")
        requests = queue_up(primary, driver, "k", 2, keep=FOR_EVER_MS)
        assert lock.release()
        pass_on_in_order(requests)
    assert hold(driver, "k").guard("INCR", ["{k}n"]).field("reply") == 1


@scenario(needs="sentinel", reach=Reach.PACKAGES)
def client_reads_from_a_replica_under_sentinel(trial):
    sentinel = trial.start(Sentinel, *ANY_KEEP)
    notified_at_once(trial, sentinel, sentinel.primary)


@scenario(needs="cluster", reach=Reach.PACKAGES)
def client_reads_from_a_replica_in_a_cluster(trial):
    cluster = trial.start(Cluster, *ANY_KEEP)
    primary = cluster.owner_of("k")
    cluster.add_replica(primary)
    notified_at_once(trial, cluster, primary)
