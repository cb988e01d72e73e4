"""Rule 5: the package leaves connections, threads and messages to the application."""

import time

from testkit import Cluster, wait_until

from .registry import Load, Reach, scenario
from .steps import (
    ANY_KEEP,
    ATTEMPT_TIMEOUT_S,
    CONNECTIONS,
    FOR_EVER_MS,
    IN_FLIGHT,
    LONGEST_KEEP_MS,
    calls,
    connections_opened,
    hold,
    pass_on,
    pass_on_in_order,
    queue_up,
    subscribers,
    wait_for_call,
    waiters,
    warm_driver,
    within,
)


@scenario(needs="pool")
def small_pool_in_a_write_pause(trial):
    server = trial.server()
    driver = trial.driver(server, pool=4)
    locks = driver.hold_many("k", 300, ttl=9000)
    wait_for_call(server, "LOCK.RENEW")
    server.call("CLIENT", "PAUSE", FOR_EVER_MS, "WRITE")
    requests = [driver.acquire(f"other{number}") for number in range(20)]
    end = time.monotonic() + 3
    while time.monotonic() < end:
        within(0, driver.send("get", key="x")).ok()
        time.sleep(0.1)
    server.call("CLIENT", "UNPAUSE")
    pass_on(requests)
    assert locks.release() == 300


@scenario(needs="pool")
def pool_of_one_connection(trial):
    server = trial.server()
    driver = trial.driver(server, pool=1)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 3)
    driver.send("get", key="x").ok()
    assert lock.release()
    pass_on_in_order(requests)


def renews_within_a_bound(trial, count, in_flight, **options):
    server = trial.server()
    proxy = trial.proxy(server)
    driver = trial.driver(proxy, **options)
    driver.hold_many("k", count, ttl=9000)
    proxy.delay = 0.05
    goal = calls(server, "LOCK.RENEW") + count
    wait_until("each lock is renewed", lambda: calls(server, "LOCK.RENEW") >= goal, 9)
    proxy.freeze()
    started = time.monotonic()
    sent = proxy.record()
    time.sleep(3.5)
    renewals = bytes(sent).upper().count(b"LOCK.RENEW")
    attempts = 1 + (time.monotonic() - started) // ATTEMPT_TIMEOUT_S
    assert renewals <= attempts * in_flight, f"{renewals} renewals were sent without a reply"


@scenario(load=Load.HEAVY, reach=Reach.PACKAGES, unless="unpipelined one-connection")
def renewals_are_pipelined_and_bounded(trial):
    """At one renewal per round trip and connection, most leases would end before their turn."""
    renews_within_a_bound(trial, 5 * IN_FLIGHT, IN_FLIGHT)


@scenario(load=Load.HEAVY, needs="unpipelined")
def renewals_without_pipelines_reach_their_limit(trial):
    """The documented limit is (pool / 2) * (ttl / 3) / round trip, here 10 * 3 s / 0.1 s."""
    renews_within_a_bound(trial, 300, 10, pool=20)


@scenario(unless="threads", load=Load.URGENT, reach=Reach.PACKAGES)
def renewals_go_first(trial):
    """The acquires take longer to get through the link than the lease lasts."""
    server = trial.server()
    proxy = trial.proxy(server)
    at_once, options = IN_FLIGHT, {}
    if trial.target.traits & {"unpipelined", "borrowed-pool"}:
        # A round trip then carries one request on each connection of half of the pool.
        at_once, options = 10, {"pool": 20}
    elif "one-connection" in trial.target.traits:
        at_once = 1
    driver = warm_driver(trial, proxy, **options)
    lock = hold(driver, "k", ttl=4500)
    proxy.delay = 0.17
    count = 14 * at_once
    for _ in range(count):
        driver.acquire("k", keep=LONGEST_KEEP_MS)
    wait_until("all are in the queue", lambda: waiters(server) == count or not lock.held(100))
    assert lock.held()


def hears_only_its_own(trial, server, node):
    driver = trial.driver(server)
    heard = driver.send("listen", channel="news")
    nodes = getattr(server, "nodes", [node])
    wait_until("it listens", lambda: any(n.call("PUBSUB", "CHANNELS", "news") for n in nodes))
    lock = hold(driver, "k")
    requests = queue_up(node, driver, "k", 2, keep=FOR_EVER_MS)
    wait_until("the package subscribes", lambda: any(map(subscribers, nodes)))
    assert lock.release()
    pass_on(requests)
    node.call("PUBLISH", "news", "hello")
    assert heard.field("message") == "hello"


@scenario(reach=Reach.PACKAGES)
def no_messages_in_the_handlers(trial):
    server = trial.server(*ANY_KEEP)
    hears_only_its_own(trial, server, server)


@scenario(needs="cluster", reach=Reach.PACKAGES)
def no_messages_in_the_handlers_of_a_cluster(trial):
    cluster = trial.start(Cluster, *ANY_KEEP)
    hears_only_its_own(trial, cluster, cluster.owner_of("k"))


def polls_quietly(trial, acl_rule):
    server = trial.server()
    server.call("ACL", "SETUSER", "default", acl_rule)
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 3, keep=6000)
    wait_until("polling is logged", lambda: "falling back to polling" in trial.log(), 20)
    server.call("CONFIG", "RESETSTAT")
    assert lock.release()
    pass_on_in_order(requests)
    time.sleep(3)
    assert calls(server, "SUBSCRIBE") <= 1
    assert connections_opened(server) <= CONNECTIONS
    assert trial.log().count("falling back to polling") == 1


@scenario(reach=Reach.PACKAGES)
def subscribe_is_refused(trial):
    polls_quietly(trial, "-subscribe")


@scenario()
def channels_are_refused(trial):
    """New ACL users have no channels by default."""
    polls_quietly(trial, "resetchannels")
