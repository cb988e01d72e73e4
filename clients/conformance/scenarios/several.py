"""Several keys as one lock."""

import random
import time
from concurrent.futures import ThreadPoolExecutor

from testkit import Cluster, wait_until

from .nodes import Quorum
from .registry import Load, Reach, scenario
from .steps import (
    CANCELLATION_GRACE_S,
    FOR_EVER_MS,
    GRACE_S,
    SEED,
    assert_cause,
    is_free,
    occupy,
    sleep_until,
    vacate,
    wait_for_waiters,
    warm_driver,
    within,
)

ACCOUNTS = [f"account:{number}" for number in range(10)]
TRANSFERS = 2000
WORKERS_EACH = 2


def wait_until_free(server, *keys):
    """The locks under test have long leases, so only a release frees them in time."""
    wait_until(f"{keys} are free", lambda: all(is_free(server, key) for key in keys))


@scenario()
def in_byte_order_and_all_or_none(trial):
    server = trial.server()
    driver = trial.driver(server)
    # By UTF-16 the last two would change places, and by most locales the first two.
    ordered = ["B", "a", "\uff5e", "\U0001f600"]
    *earlier, last = ordered
    keys = [*reversed(ordered), "a"]
    occupy(server, last)

    cancelled = driver.acquire_all(keys, ttl=FOR_EVER_MS)
    wait_for_waiters(server, last, 1)
    tokens = [server.lock(key)["token"] for key in earlier]
    assert all(tokens) and tokens == sorted(tokens), tokens
    assert len({server.lock(key)["owners"][0] for key in earlier}) == 1
    cancelled.withdraw()
    assert cancelled.error() == "cancelled"
    wait_until_free(server, *earlier)
    wait_for_waiters(server, last, 0)

    assert driver.acquire_all(keys, ttl=FOR_EVER_MS, wait=200).error() == "busy"
    wait_until_free(server, *earlier)
    assert driver.acquire_all(keys, ttl=FOR_EVER_MS, wait=0, **{"try": True}).tokens() is None
    wait_until_free(server, *earlier)

    vacate(server, last)
    server.call("RPUSH", last, "no lock")
    assert_cause(driver.acquire_all(keys, ttl=FOR_EVER_MS), "WRONGTYPE")
    wait_until_free(server, *earlier)
    server.call("DEL", last)

    lock = driver.acquire_all(keys, wait=0)
    assert lock.tokens() == {key: server.lock(key)["token"] for key in ordered}
    assert lock.held()
    assert lock.release()
    assert server.call("DBSIZE") == 0
    assert_cause(driver.acquire_all([]), "key")


@scenario(reach=Reach.PACKAGES)
def one_wait_covers_all_keys(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    occupy(server, "a")
    occupy(server, "b")
    started = time.monotonic()
    lock = driver.acquire_all(["a", "b"], ttl=FOR_EVER_MS, wait=6000)
    sleep_until(started + 5)
    vacate(server, "a")
    assert within(1 + GRACE_S, lock).error() == "busy"
    wait_until_free(server, "a")


@scenario(safety=True)
def a_lost_key_restarts_the_wait_or_loses_all(trial):
    server = trial.server()
    occupy(server, "c")
    lock = warm_driver(trial, server).acquire_all(["a", "b", "c"], ttl=4500)
    wait_for_waiters(server, "c", 1)
    server.call("SET", "a", "runner")
    wait_for_waiters(server, "a", 1)
    wait_until_free(server, "b")
    wait_for_waiters(server, "c", 0)
    vacate(server, "c")
    vacate(server, "a")
    tokens = lock.tokens()
    assert tokens == {key: server.lock(key)["token"] for key in "abc"}

    told = lock.lost()
    assert lock.held()
    server.call("DEL", "b")
    assert told.field("lost")
    assert not lock.held()
    # The work may still run, so the other keys outlive their first lease.
    time.sleep(4.6)
    assert [server.lock(key)["token"] for key in "ac"] == [tokens["a"], tokens["c"]]
    assert not lock.release()
    assert server.call("DBSIZE") == 0


# Python's variants include clients that may change keys, which keep only their own timeouts.
@scenario(reach=Reach.PACKAGES, unless="variant")
def an_outage_half_way_leaves_no_key(trial):
    server = trial.server()
    server.password = "secret"
    server.call("CONFIG", "SET", "requirepass", server.password)
    link = trial.proxy(server)
    link.delay = 0.01
    driver = warm_driver(trial, link)
    occupy(server, "z")
    started = time.monotonic()
    # Python's threads can cancel only the first call, which runs on the main thread.
    cancelled = driver.acquire_all([*"ghijkl", "z"], ttl=FOR_EVER_MS)
    timed = driver.acquire_all([*"abcdef", "z"], ttl=FOR_EVER_MS, wait=8000)
    wait_for_waiters(server, "z", 2)
    link.freeze()
    cancelled.withdraw()
    assert within(2 * CANCELLATION_GRACE_S, cancelled).error() == "cancelled"
    sleep_until(started + 8)
    # One grace for the last request, and one for all releases.
    assert within(2 * GRACE_S, timed).error() == "other"
    link.thaw()
    wait_until_free(server, *"abcdefghijkl")


@scenario(reach=Reach.PACKAGES, unless="patient-release blocks")
def one_failover_timeout_covers_all_releases(trial):
    server = trial.server()
    link = trial.proxy(server)
    lock = warm_driver(trial, link).acquire_all(ACCOUNTS, ttl=FOR_EVER_MS, failover_timeout=1500)
    lock.tokens()
    link.freeze()
    assert within(1.5, lock.start_release()).error() == "other"
    link.cut()
    link.thaw()
    wait_until_free(server, *ACCOUNTS)


@scenario(reach=Reach.PACKAGES, safety=True)
def all_or_none_over_a_quorum(trial):
    quorum = Quorum(trial)
    driver = warm_driver(trial, quorum)
    quorum.occupy("b")
    assert driver.acquire_all(["b", "a"], ttl=FOR_EVER_MS, wait=1000).error() == "busy"
    cancelled = driver.acquire_all(["b", "a"], ttl=FOR_EVER_MS)
    wait_until("the call waits", lambda: quorum.lock("a")["token"] and quorum.has_waiter())
    cancelled.withdraw()
    assert cancelled.error() == "cancelled"
    quorum.vacate("b")
    quorum.wait_until_empty()

    lock = driver.acquire_all(["b", "a"], ttl=4500)
    assert lock.tokens() == {key: quorum.lock(key)["token"] for key in "ab"}
    told = lock.lost()
    assert lock.held(block=100)
    for node in quorum.nodes:
        node.call("DEL", "a")
    assert told.field("lost")
    assert not lock.release()
    quorum.wait_until_empty()


def transfer_money(trial, servers, half_way=lambda: None):
    """Workers of all packages move money that only their locks protect."""
    drivers = [trial.driver(servers, target) for target in trial.targets] * WORKERS_EACH
    balances = dict.fromkeys(ACCOUNTS, 1000)
    last_tokens = dict.fromkeys(ACCOUNTS, 0)
    numbers = iter(range(TRANSFERS))

    def work(driver):
        done = 0
        for number in numbers:
            choice = random.Random(f"{SEED}:{number}")
            payer, payee = choice.sample(ACCOUNTS, 2)
            lock = driver.acquire_all([payer, payee])
            for key, token in lock.tokens().items():
                assert token > last_tokens[key], f"the token of {key} did not rise"
                last_tokens[key] = token
            amount = choice.randint(1, 50)
            after = {payer: balances[payer] - amount, payee: balances[payee] + amount}
            # Another worker would get between reading and writing here.
            time.sleep(0.001)
            balances.update(after)
            assert sum(balances.values()) == 1000 * len(ACCOUNTS), balances
            assert lock.release()
            if number == TRANSFERS // 2:
                half_way()
            done += 1
        return done

    with ThreadPoolExecutor(len(drivers)) as workers:
        counts = list(workers.map(work, drivers))
    assert sum(counts) == TRANSFERS and all(counts), counts


@scenario(together=True, load=Load.HEAVY, safety=True)
def transfers_on_one_server(trial):
    transfer_money(trial, trial.server())


@scenario(together=True, load=Load.HEAVY, safety=True)
def transfers_in_a_cluster_while_a_slot_moves(trial):
    cluster = trial.start(Cluster)
    assert len({cluster.owner_of(key).port for key in ACCOUNTS}) > 1
    transfer_money(trial, cluster, lambda: cluster.move(ACCOUNTS[0]))


@scenario(together=True, load=Load.HEAVY, safety=True)
def transfers_over_a_quorum_that_loses_a_node(trial):
    quorum = Quorum(trial, nodes=5)
    transfer_money(trial, quorum, quorum.nodes[0].crash)
