"""Coordinators and nodes that fail, and replies that are late or lost."""

import itertools
import re
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

from testkit import wait_until

from .nodes import Quorum, blocked
from .registry import Load, Reach, scenario
from .steps import (
    ATTEMPT_TIMEOUT_S,
    FOR_EVER_MS,
    GRACE_S,
    SLACK_S,
    assert_cause,
    calls,
    hold,
    pass_on,
    sleep_until,
    warm_application,
    warm_driver,
    within,
)

GRANT = rb"^\*2\r\n:\d{16}\r\n:"
# A node's token, and not the time in its reply to STATUS.
VOTE = rb"(?m)(?<!\*2\r\n)^:\d{16}"

PROBE_INTERVAL_S = 1
REPEATED_RELEASES_S = 120
CLIENTS_PER_PACKAGE = 20
TTL_S = 4


def moves_on(trial, fault):
    quorum = Quorum(trial)
    driver = warm_driver(trial, quorum)
    lock = hold(driver, "k", ttl=9000)
    requests = [driver.acquire("k") for _ in range(3)]
    assert driver.acquire("k", wait=300).error() == "busy"
    fault(quorum.first)
    node = quorum.nodes[0]
    end = node.call("PEXPIRETIME", "k")
    wait_until("the lease changes", lambda: node.call("PEXPIRETIME", "k") != end)
    wait_until("the head waits at the next coordinator", lambda: blocked(quorum.second))
    assert lock.release()
    pass_on(requests)


@scenario(reach=Reach.PACKAGES)
def dead_coordinator(trial):
    moves_on(trial, lambda coordinator: coordinator.crash())


@scenario()
def silent_coordinator(trial):
    moves_on(trial, lambda coordinator: coordinator.freeze())


@scenario()
def full_coordinator(trial):
    """Its refusal comes while the Redis client connects, and each client has its own error."""
    quorum = Quorum(trial, nodes=1)
    # The refusal then passes for the reply to the login.
    for coordinator in quorum.coordinators:
        coordinator.password = "secret"
        coordinator.call("CONFIG", "SET", "requirepass", coordinator.password)
    driver = warm_driver(trial, quorum)
    for coordinator in quorum.coordinators:
        coordinator.call("CONFIG", "SET", "maxclients", 1)
        coordinator.call("CLIENT", "KILL", "TYPE", "normal")
    request = driver.acquire("k")
    wait_until("the outage is logged", lambda: request.done() or "still waiting" in trial.log())
    # The connections that were cut have failed by then, so the next failures are refusals.
    time.sleep(1)
    quorum.second.call("CONFIG", "SET", "maxclients", 100)
    pass_on([request])


@scenario(reach=Reach.PACKAGES)
def coordinator_without_nodes(trial):
    quorum = Quorum(trial)
    links = quorum.move_nodes_away(trial)
    driver = warm_driver(trial, quorum)
    quorum.occupy("k")
    request = driver.acquire("k")
    assert driver.acquire("k", wait=300).error() == "busy"
    for link in links:
        link.stop()
    quorum.vacate("k")
    pass_on([request])
    for node in quorum.nodes[:2]:
        node.crash()
    assert_cause(within(1 + GRACE_S, driver.acquire("k", wait=1000)), "NOQUORUM|nodes agreed")


@scenario()
def votes_of_an_attempt_without_a_quorum_are_released(trial):
    """The coordinator loses the nodes after they have voted, so it cannot undo their votes."""
    quorum = Quorum(trial)
    links = quorum.move_nodes_away(trial)
    driver = warm_driver(trial, quorum)
    votes = [link.stall(VOTE) for link in links]
    request = driver.acquire("k", ttl=FOR_EVER_MS)
    for vote in votes:
        vote.wait()
    for link in links:
        link.stop()
    pass_on([request])
    quorum.wait_until_empty()


def wait_for_many_keys(quorum, driver):
    keys = [f"k{number}" for number in range(30)]
    for key in keys:
        quorum.occupy(key)
    requests = [driver.acquire(key) for key in keys]
    wait_until("all wait", lambda: sum(map(blocked, quorum.coordinators)) == len(keys))
    return keys, requests


@scenario(load=Load.URGENT, reach=Reach.PACKAGES)
def probes_of_many_keys_leave_a_silent_coordinator_together(trial):
    quorum = Quorum(trial)
    keys, _ = wait_for_many_keys(quorum, warm_driver(trial, quorum))
    quorum.first.freeze()
    limit = PROBE_INTERVAL_S + ATTEMPT_TIMEOUT_S + 2 * SLACK_S
    wait_until("all have moved", lambda: blocked(quorum.second) == len(keys), limit)


@scenario()
def probes_of_a_silent_node_delay_nothing(trial):
    """Each LOCK.QINFO holds up its connection for the node timeout."""
    quorum = Quorum(trial, settings=("--quorum.node-timeout", 500))
    del quorum.entries[1]
    driver = warm_driver(trial, quorum)
    warm_application(driver)
    keys, requests = wait_for_many_keys(quorum, driver)
    lock = hold(driver, "held", ttl=6000)
    quorum.nodes[0].freeze()
    end = time.monotonic() + 6
    while time.monotonic() < end:
        within(0, driver.send("get", key="x")).ok()
        pass_on([within(0, driver.acquire("other"))])
        time.sleep(0.2)
    assert lock.release()
    quorum.nodes[0].thaw()
    for key in keys:
        quorum.vacate(key)
    pass_on(requests)


def behind_a_proxy(trial):
    quorum = Quorum(trial)
    proxy = trial.proxy(quorum.first)
    # Whichever coordinator the package has moved to, its replies pass here.
    quorum.entries = [proxy, proxy]
    return quorum, proxy, warm_driver(trial, quorum)


def stalled_grant(quorum, proxy, driver, ttl):
    """Returns an acquire that waited and was granted, and the stall of that reply."""
    quorum.occupy("k")
    sent = proxy.record()
    request = driver.acquire("k", ttl=ttl)
    wait_until("it waits", lambda: b"BLOCK" in sent)
    stall = proxy.stall(GRANT)
    quorum.vacate("k")
    stall.wait()
    return request, stall


@scenario()
def lost_reply_leaves_no_lock(trial):
    """The request could not succeed if the lock of its first attempt were left."""
    quorum, proxy, driver = behind_a_proxy(trial)
    stall = proxy.stall(GRANT)
    request = driver.acquire("k", ttl=FOR_EVER_MS)
    stall.wait()
    proxy.cut()
    pass_on([request])

    request, _ = stalled_grant(quorum, proxy, driver, FOR_EVER_MS)
    proxy.cut()
    pass_on([request])

    request, _ = stalled_grant(quorum, proxy, driver, FOR_EVER_MS)
    request.withdraw()
    if "token" in request.answer():
        assert request.release()
    quorum.wait_until_empty()


@scenario(reach=Reach.PACKAGES)
def only_the_blocked_connection_is_silent(trial):
    request, _ = stalled_grant(*behind_a_proxy(trial), FOR_EVER_MS)
    pass_on([request])


@scenario()
def late_grant_of_an_abandoned_wait_is_released(trial):
    """The runner plays a coordinator that returns from a cut, and grants the wait that it kept."""
    quorum, proxy, driver = behind_a_proxy(trial)
    quorum.occupy("k")
    sent = proxy.record()
    request = driver.acquire("k")
    wait_until("it waits", lambda: b"BLOCK" in sent)
    owner = re.findall(rb"\S+:[0-9a-f]{32}", bytes(sent))[-1].decode()
    proxy.cut()
    wait_until("the release is repeated", lambda: calls(quorum.first, "LOCK.QRELEASE") > 6)
    quorum.vacate("k")
    pass_on([request])

    assert quorum.first.call("LOCK.QACQUIRE", "k", owner, FOR_EVER_MS, "BLOCK", 0)
    lock = hold(driver, "k")
    before = calls(quorum.first, "LOCK.QRELEASE")
    wait_until("more releases follow", lambda: calls(quorum.first, "LOCK.QRELEASE") > before + 1)
    assert lock.release(), "a repeated release has ended a later hold"
    driver.send("exit")
    assert driver.process.wait(REPEATED_RELEASES_S / 2) == 0


class Counter:
    """Clients read and write a number under the lock, so that an overlap loses an increment."""

    def __init__(self):
        self.value = 0
        self.tokens = []
        self.times = []
        self.clients = []
        self.stopped = threading.Event()

    def increment(self, driver, client):
        while not self.stopped.is_set():
            lock = hold(driver, "counter", ttl=TTL_S * 1000)
            value = self.value
            self.tokens.append(lock.token())
            self.times.append(time.monotonic())
            self.clients.append(client)
            time.sleep(0.002)
            self.value = value + 1
            lock.release()

    def wait_for_a_turn_of_each(self, workers):
        start = len(self.clients)

        def all_had_one():
            for ended in wait(workers, 0).done:
                ended.result()
            return len(set(self.clients[start:])) == len(workers)

        wait_until("every client has had the lock", all_had_one)


def hold_on(quorum, nodes, driver, key):
    """Takes a lock that exactly these nodes have."""
    for node in set(quorum.nodes) - set(nodes):
        node.call("SET", key, "taken")
    lock = hold(driver, key, ttl=TTL_S * 1000)
    wait_until("they have it", lambda: all(n.lock(key)["token"] == lock.token() for n in nodes))
    return lock


@scenario(together=True, load=Load.ALONE, safety=True)
def two_of_five_nodes_and_the_coordinator_are_killed(trial):
    # Entered first, so that a failure ends the drivers before it waits for their clients.
    pool = trial.enter_context(ThreadPoolExecutor(CLIENTS_PER_PACKAGE * len(trial.targets)))
    quorum = Quorum(trial, nodes=5, settings=())
    drivers = [warm_driver(trial, quorum, target=target) for target in trial.targets]
    kept = [hold_on(quorum, quorum.nodes, d, f"kept{n}") for n, d in enumerate(drivers)]
    doomed = [hold_on(quorum, quorum.nodes[:3], d, f"doomed{n}") for n, d in enumerate(drivers)]
    notices = [lock.lost() for lock in doomed]
    counter = Counter()
    clients = enumerate(drivers * CLIENTS_PER_PACKAGE)
    workers = [pool.submit(counter.increment, driver, number) for number, driver in clients]
    counter.wait_for_a_turn_of_each(workers)

    for server in (quorum.first, *quorum.nodes[:2]):
        server.crash()
    killed = time.monotonic()
    counter.wait_for_a_turn_of_each(workers)
    counter.stopped.set()
    for worker in workers:
        worker.result()
    sleep_until(killed + TTL_S)
    assert not any(lock.held() for lock in doomed)
    assert all(within(0, notice).field("lost") for notice in notices)
    assert all(lock.release() for lock in kept), "a lock on a live majority was lost"

    assert counter.value == len(counter.tokens), "two clients were inside"
    assert all(earlier < later for earlier, later in itertools.pairwise(counter.tokens))
    gaps = [later - earlier for earlier, later in itertools.pairwise(counter.times)]
    assert max(gaps) <= TTL_S + 2, f"no grant for {max(gaps):.1f} s"
    print(
        f"       {len(workers)} clients, {counter.value} grants; between two: "
        f"median {statistics.median(gaps) * 1000:.0f} ms, longest {max(gaps) * 1000:.0f} ms"
    )
