"""Guarded writes."""

from testkit import Cluster, wait_until

from .registry import Reach, scenario
from .steps import (
    ATTEMPT_TIMEOUT_S,
    FOR_EVER_MS,
    assert_cause,
    calls,
    hold,
    is_free,
    prefix_of,
    warm_driver,
    within,
)


@scenario(safety=True)
def write_runs_only_under_the_lock(trial):
    server = trial.server()
    prefix = prefix_of(trial)
    lock = hold(trial.driver(server, prefix=prefix), "k")
    told = lock.lost()
    assert lock.guard("INCRBY", ["n"], "5").field("reply") == 5
    assert lock.guard("COPY", ["n", "copy"]).field("reply") == 1
    assert_cause(lock.guard("LPUSH", ["n"], "x"), "WRONGTYPE|wrong kind")
    assert "not loaded" not in lock.guard("NOSUCH", ["n"]).field("text")
    assert lock.held()
    server.call("DEL", prefix + "k")
    assert lock.guard("INCR", ["n"]).error() == "lost"
    assert not lock.held()
    assert within(0, told).field("lost")
    sent = calls(server, "LOCK.GUARD")
    assert lock.guard("INCR", ["n"]).error() == "lost"
    assert calls(server, "LOCK.GUARD") == sent
    assert server.call("MGET", prefix + "n", prefix + "copy") == [b"5", b"5"]


@scenario(safety=True)
def restarted_loses_the_lock_and_still_releases_it(trial):
    server = trial.server()
    proxy = trial.proxy(server)
    lock = hold(warm_driver(trial, proxy), "k", ttl=FOR_EVER_MS)
    told = lock.lost()
    proxy.replace(b":4711\r\n", b"-RESTARTED earlier guarded writes may be lost\r\n")
    assert lock.guard("INCRBY", ["n"], "4711").error() == "lost"
    assert within(0, told).field("lost")
    assert lock.guard("INCR", ["n"]).error() == "lost"
    assert not lock.held()
    assert not lock.release()
    wait_until("the lock is free", lambda: is_free(server, "k"))
    cause = "the server has restarted, and may have lost its guarded writes"
    wait_until("the cause is logged", lambda: cause in trial.log())


@scenario(needs="cluster")
def write_follows_its_slot(trial):
    cluster = trial.start(Cluster)
    prefix = prefix_of(trial)
    driver = trial.driver(cluster, prefix=prefix)
    for key in ("{a}", "{b}", "{c}"):
        lock = hold(driver, key)
        assert lock.guard("INCR", [f"{key}n"]).field("reply") == 1
        assert driver.send("inspect", key=key).field("locked")
    cluster.move(key)
    assert lock.guard("INCR", [f"{key}n"]).field("reply") == 2
    assert cluster.owner_of(key).call("GET", f"{prefix}{key}n") == b"2"
    assert_cause(lock.guard("INCR", ["{a}n"]), "slot")
    assert lock.release()


def loses_the_reply(trial, fault):
    server = trial.server()
    proxy = trial.proxy(server)
    lock = hold(warm_driver(trial, proxy), "k")
    stall = proxy.stall(b":4711\r\n")
    write = lock.guard("INCRBY", ["n"], "4711")
    stall.wait()
    fault(proxy)
    assert within(ATTEMPT_TIMEOUT_S, write).error() == "other", write.answer()
    stall.end()
    assert lock.release()
    assert server.call("GET", "n") == b"4711", "the write was sent again"


@scenario(unless="resends")
def write_is_not_repeated_after_a_cut(trial):
    loses_the_reply(trial, lambda proxy: proxy.cut())


@scenario(reach=Reach.PACKAGES)
def write_is_not_repeated_after_a_timeout(trial):
    loses_the_reply(trial, lambda _proxy: None)
