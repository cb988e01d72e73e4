"""The grant in the message, and waiters whose connections close."""

import itertools
import time

from testkit import wait_until

from .registry import Load, Reach, scenario
from .steps import (
    ANY_KEEP,
    CLOCK_ERROR_MS,
    FOR_EVER_MS,
    LONGEST_KEEP_MS,
    SLACK_S,
    assert_lasts,
    calls,
    occupy,
    pass_on_in_order,
    queue_up,
    subscribed_driver,
    vacate,
)


@scenario()
def waiter_starts_without_asking_again(trial):
    server = trial.server(*ANY_KEEP)
    driver = subscribed_driver(trial, server)
    occupy(server, "k")
    requests = queue_up(server, driver, "k", 20, keep=FOR_EVER_MS)
    server.call("CONFIG", "RESETSTAT")
    vacate(server, "k")
    pass_on_in_order(requests)
    # The last waiter's first request may still time out.
    assert calls(server, "LOCK.ACQUIRE") <= 1


@scenario(reach=Reach.PACKAGES)
def waiter_starts_with_its_whole_lease(trial):
    """Work that blocks the event loop at once, or ends the process, lets no renewal out."""
    server = trial.server(*ANY_KEEP)
    driver = subscribed_driver(trial, server)
    server.call("ACL", "SETUSER", "default", "-lock.renew")
    for ttl, renew in itertools.product((30_000, FOR_EVER_MS), (True, False)):
        key = f"k-{ttl}-{renew}"
        occupy(server, key)
        [lock] = queue_up(server, driver, key, 1, ttl=ttl, renew=renew)
        vacated = time.monotonic()
        vacate(server, key)
        lock.token()
        assert_lasts(server, key, vacated, ttl)


@scenario(reach=Reach.PACKAGES)
def every_kind_of_lock_is_claimed(trial):
    """An ordinary renewal would come later than the runner waits."""
    server = trial.server(*ANY_KEEP)
    driver = subscribed_driver(trial, server)

    def granted(key, **options):
        occupy(server, key)
        [lock] = queue_up(server, driver, key, 1, ttl=FOR_EVER_MS, keep=FOR_EVER_MS, **options)
        vacate(server, key)
        lock.token()
        return lock

    started = time.monotonic()
    granted("exported", handle=True).export().field("handle")
    assert calls(server, "LOCK.RENEW")
    assert_lasts(server, "exported", started, FOR_EVER_MS)
    granted("extended", renew=False).extend(2 * FOR_EVER_MS).ok()
    for key, renew in (("renewed", True), ("fixed", False)):
        renewals = calls(server, "LOCK.RENEW")
        granted(key, renew=renew)
        wait_until("it is claimed", lambda before=renewals: calls(server, "LOCK.RENEW") > before)
        assert_lasts(server, key, started, FOR_EVER_MS)
    assert_lasts(server, "extended", started, 2 * FOR_EVER_MS)


@scenario(reach=Reach.PACKAGES)
def killed_waiters_leave_the_lock_idle_for_a_second(trial):
    server = trial.server()
    before = int(server.info("clients")["connected_clients"])
    victim = trial.driver(server)
    occupy(server, "k")
    queue_up(server, victim, "k", 50, keep=LONGEST_KEEP_MS)
    victim.kill()
    # Behind a request that is still unread, the server sees the disconnect one turn later. A
    # release in between would grant the lock to the dead waiter, for its whole lease.
    wait_until(
        "the server has seen the disconnects",
        lambda: int(server.info("clients")["connected_clients"]) <= before,
    )
    vacate(server, "k")
    assert server.call("LOCK.ACQUIRE", "k", "runner", 1000, "BLOCK", (2 + SLACK_S) * 1000)


@scenario(load=Load.URGENT, reach=Reach.VARIANTS)
def cut_connections_keep_their_order(trial):
    server = trial.server(*ANY_KEEP)
    driver = subscribed_driver(trial, server)
    occupy(server, "k")
    requests = queue_up(server, driver, "k", 5, keep=FOR_EVER_MS)
    queued = time.monotonic()
    for kinds in (["normal"], ["pubsub", "normal"]):
        for kind in kinds:
            server.call("CLIENT", "KILL", "TYPE", kind)
        # A place that nobody asked for again has ended by then.
        time.sleep(1.5)
        passed_ms = (time.monotonic() - queued) * 1000 - CLOCK_ERROR_MS
        kept = [waited for waited in server.waited("k") if waited >= passed_ms]
        assert len(kept) == len(requests), f"places were lost with the {kinds} connections"
    vacate(server, "k")
    pass_on_in_order(requests)
