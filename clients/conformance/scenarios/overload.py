"""On one server, a package warns of renewals that fall behind, and only of those."""

import time

from testkit import wait_until

from .distance import BEHIND
from .registry import Load, Reach, scenario
from .steps import IN_FLIGHT, wait_for_call, warm_driver

LOCKS = 5 * IN_FLIGHT


def warns_before_a_loss(trial):
    link = trial.proxy(trial.server())
    driver = warm_driver(trial, link)
    driver.hold_many("k", LOCKS, ttl=9000)
    # A borrowed client has to connect and get its reply within one attempt of two seconds.
    link.delay = 0.1 if "borrowed-pool" in trial.target.traits else 0.55
    wait_until("a warning is logged", lambda: BEHIND in trial.log() or "was lost" in trial.log())
    assert "was lost" not in trial.log().partition(BEHIND)[0], "a lock was lost without a warning"


@scenario(load=Load.HEAVY, reach=Reach.PACKAGES, unless="unpipelined")
def slow_link_is_logged_before_a_loss(trial):
    warns_before_a_loss(trial)


@scenario(load=Load.HEAVY, needs="unpipelined")
def slow_link_is_logged_without_pipelines(trial):
    warns_before_a_loss(trial)


@scenario(load=Load.HEAVY, reach=Reach.PACKAGES)
def outage_is_no_overload(trial):
    """Renewals wait for more than a sixth of the ttl, but only because the server is silent."""
    server = trial.server()
    # On a busy machine, hundreds of renewals really do fall behind on one connection.
    is_serial = "one-connection" in trial.target.traits
    count = 32 if is_serial else 2 * IN_FLIGHT
    locks = warm_driver(trial, server).hold_many("k", count, ttl=15_000)
    if is_serial:
        # So few renewals could all be over before the freeze.
        wait_until("the renewals are nearly due", lambda: server.lock("k0")["ttl"] < 11_000)
    else:
        wait_for_call(server, "LOCK.RENEW")
    server.freeze()
    time.sleep(6)
    server.thaw()
    wait_until("all are renewed", lambda: server.lock(f"k{count - 1}")["ttl"] > 12_000)
    assert locks.release() == count
    assert BEHIND not in trial.log()
