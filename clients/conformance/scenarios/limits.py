"""A package follows the longest lease that the server allows."""

import time

from .nodes import Quorum
from .registry import Reach, scenario
from .steps import assert_cause, calls, hold, pass_on, queue_up


def follows(driver, deployment, set_limit):
    """The lock is renewed for less when the limit falls, and outlives such a lease."""
    set_limit(12_000)
    assert_cause(driver.acquire("k", ttl=30_000), "max-ttl")
    lock = hold(driver, "k", ttl=None)
    assert 8000 < deployment.lock("k")["ttl"] <= 12_000
    set_limit(4500)
    # The nodes of a quorum never shorten a lease, so only its first one has to run out.
    time.sleep(12.5)
    assert 0 < deployment.lock("k")["ttl"] <= 4500
    assert lock.release()


@scenario(reach=Reach.PACKAGES)
def default_ttl_on_a_server(trial):
    server = trial.server()
    driver = trial.driver(server)

    def set_limit(ms):
        server.call("CONFIG", "SET", "lock.max-ttl", ms)

    follows(driver, server, set_limit)
    asked = calls(server, "LOCK.ACQUIRE")
    assert hold(driver, "k", ttl=None).release()
    assert calls(server, "LOCK.ACQUIRE") == asked + 1, "the limit was not remembered"

    assert server.call("LOCK.ACQUIRE", "k", "runner", 4500)
    requests = queue_up(server, driver, "k", 2, ttl=None)
    set_limit(3000)
    pass_on(requests)


@scenario(reach=Reach.PACKAGES)
def default_ttl_over_a_quorum(trial):
    quorum = Quorum(trial)

    def set_limit(ms):
        for node in quorum.nodes:
            node.call("CONFIG", "SET", "lock.quorum-max-ttl", ms)

    follows(trial.driver(quorum), quorum, set_limit)
