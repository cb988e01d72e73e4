"""The server or the process stands still for some seconds."""

import re
import time
from concurrent.futures import wait

from testkit import wait_until

from .nodes import Quorum
from .registry import Reach, scenario
from .steps import (
    ATTEMPT_TIMEOUT_S,
    FOR_EVER_MS,
    GRACE_S,
    SLACK_S,
    hold,
    is_free,
    occupy,
    queue_up,
    warm_driver,
    within,
)

OUTAGE = "cannot reach the server, still waiting"
# Jedis reports a connection that the server has closed as "Unexpected end of stream."
NETWORK_FAILURE = "refused|connect|closed|end of stream|reset|time.?d?.?out|pipe"


@scenario()
def busy_process_keeps_its_lock(trial):
    """The event loop is blocked again and again, each time for longer than an attempt may take."""
    server = trial.server()
    proxy = trial.proxy(server)
    lock = hold(warm_driver(trial, proxy), "k", ttl=12_000)
    # No reply arrives between two blocks.
    proxy.delay = 0.1
    for _ in range(6):
        assert lock.held(block=ATTEMPT_TIMEOUT_S * 1000 + 200)
        time.sleep(0.05)
    assert lock.release()


def try_goes_on(driver, stalled):
    for server in stalled:
        server.freeze()
    patient = driver.try_acquire("job", failover_timeout=20_000)
    assert within(GRACE_S, driver.try_acquire("other")).error() == "other"
    assert not wait([patient], 2 * ATTEMPT_TIMEOUT_S).done, patient.answer()
    for server in stalled:
        server.thaw()
    return patient


@scenario(reach=Reach.PACKAGES, unless="blocks")
def try_outlasts_a_stall_if_told_to(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    patient = try_goes_on(driver, [server])
    assert patient.token()
    assert within(0, driver.try_acquire("job", failover_timeout=20_000)).token() is None
    assert patient.release()


@scenario(reach=Reach.PACKAGES)
def try_outlasts_a_stall_of_all_coordinators(trial):
    """Its own abandoned attempts are granted first, and must not pass for another holder."""
    quorum = Quorum(trial, nodes=1)
    assert try_goes_on(warm_driver(trial, quorum), quorum.coordinators).token()


@scenario(unless="patient-release blocks", reach=Reach.PACKAGES)
def release_returns_in_time_and_goes_on(trial):
    server = trial.server()
    proxy = trial.proxy(server)
    driver = warm_driver(trial, proxy)
    lock = hold(driver, "k", ttl=FOR_EVER_MS, failover_timeout=1500)
    job = hold(driver, "job", ttl=FOR_EVER_MS, failover_timeout=1500, hold_at_least=60_000)
    proxy.freeze()
    for release in [lock.start_release(), job.start_release()]:
        assert within(1.5, release).error() == "other"
    proxy.cut()
    proxy.thaw()
    wait_until("the release arrives", lambda: is_free(server, "k"))
    wait_until("only the minimum hold is left", lambda: server.lock("job")["ttl"] <= 60_000)


def outages(trial):
    return [line for line in trial.log().splitlines() if OUTAGE in line]


def logs_each_outage(trial, servers, is_waiting):
    for count in (1, 2):
        for server in servers:
            server.shut_down()
        wait_until("the outage is logged", lambda count=count: len(outages(trial)) >= count)
        time.sleep(SLACK_S)
        assert len(outages(trial)) == count, outages(trial)
        cause = outages(trial)[-1].partition(OUTAGE)[2]
        assert re.search(NETWORK_FAILURE, cause, re.I), cause
        for server in servers:
            server.start_again()
        wait_until("they wait again", is_waiting)
        # The package, too, has seen the replies by then.
        time.sleep(0.5)


@scenario(reach=Reach.PACKAGES)
def each_outage_is_logged_once(trial):
    server = trial.server("--appendonly", "yes", "--appendfsync", "always")
    occupy(server, "k")
    queue_up(server, trial.driver(server), "k", 3, keep=3000)
    logs_each_outage(trial, [server], lambda: server.lock("k")["waiters"] == 3)


@scenario(reach=Reach.PACKAGES)
def each_outage_of_all_coordinators_is_logged_once(trial):
    quorum = Quorum(trial, nodes=1)
    quorum.occupy("k")
    trial.driver(quorum).acquire("k")
    wait_until("it waits", quorum.has_waiter)
    logs_each_outage(trial, quorum.coordinators, quorum.has_waiter)


@scenario(reach=Reach.PACKAGES, safety=True)
def work_that_a_loss_ends_reports_the_loss(trial):
    server = trial.server()
    request = warm_driver(trial, server).run("k", ttl=3000, work=4000)
    wait_until("the lock is taken", lambda: server.call("DEL", "k"))
    assert request.error() == "lost", request.answer()
