"""The grant in the message, and waiters whose connections close."""

import itertools
import re
import time
from concurrent.futures import wait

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
    is_free,
    occupy,
    pass_on,
    pass_on_in_order,
    queue_up,
    subscribed_driver,
    vacate,
)


def listen(trial, server):
    """Returns the package's channel, and a function that waits for the next grant in it."""
    [channel] = map(bytes.decode, server.call("PUBSUB", "CHANNELS", "redis-lock:*"))
    listener = server.connect()
    trial.callback(listener.close)
    listener.call(["SUBSCRIBE", channel])

    def next_grant():
        while " " not in (message := listener.read()[2].decode()):
            pass
        return message

    return channel, next_grant


@scenario(new_module=True)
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


@scenario(reach=Reach.PACKAGES, new_module=True)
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
def unclaimed_grant_ends_first_in_the_client(trial):
    server = trial.server(*ANY_KEEP)
    driver = subscribed_driver(trial, server)
    server.call("ACL", "SETUSER", "default", "-lock.renew")
    occupy(server, "k")
    [lock] = queue_up(server, driver, "k", 1, ttl=3000)
    vacate(server, "k")
    lock.token()
    wait_until("the grant is gone", lambda: is_free(server, "k"))
    assert not lock.held()


@scenario(reach=Reach.PACKAGES, new_module=True)
def late_and_repeated_grant(trial):
    server = trial.server(*ANY_KEEP)
    driver = subscribed_driver(trial, server)
    channel, next_grant = listen(trial, server)
    occupy(server, "k")
    [request] = queue_up(server, driver, "k", 1, ttl=4000, keep=4000)
    driver.freeze()
    vacate(server, "k")
    expired = next_grant()
    assert server.call("LOCK.ACQUIRE", "k", "runner", FOR_EVER_MS, "BLOCK", 0)
    driver.thaw()
    wait_until("it asks again", lambda: request.done() or server.lock("k")["waiters"])
    # Counted from the last request, this copy would look fresh.
    server.call("PUBLISH", channel, expired)
    assert not wait([request], 0.5).done, f"while the runner holds the lock: {request.answer()}"

    [behind] = queue_up(server, driver, "k", 1)
    vacate(server, "k")
    # The listener hears the runner's copy too.
    while (current := next_grant()) == expired:
        pass
    assert request.token() == int(current.split()[1])
    for message in (current, expired):
        server.call("PUBLISH", channel, message)
    assert not wait([behind], 0.3).done
    pass_on_in_order([request, behind])
    assert is_free(server, "k")


@scenario(reach=Reach.PACKAGES)
def malformed_grant_means_ask_again(trial):
    server = trial.server(*ANY_KEEP)
    proxy = trial.proxy(server)
    driver = subscribed_driver(trial, server, proxy)
    channel, _ = listen(trial, server)
    occupy(server, "k")
    sent = proxy.record()
    [request] = queue_up(server, driver, "k", 1, keep=FOR_EVER_MS)
    request_id = re.search(rb"\nk\r\n.*?REQID\r\n\$32\r\n(\w+)", bytes(sent), re.DOTALL)[1].decode()
    for noise in ("", " ", "é", f"{'0' * 32} 7 90000"):
        server.call("PUBLISH", channel, noise)
    tails = [f" {token} 90000" for token in (0, -7, "x", "7x", "0x7", 7.5, 2**70)]
    tails += [f" 7 {span}" for span in ("", 0, 1, 20000, -90000, "9e9", "NaN", "Infinity", 2**70)]
    for tail in ("", " 7", *tails):
        asked = calls(server, "LOCK.ACQUIRE")
        server.call("PUBLISH", channel, request_id + tail)
        wait_until(
            f"it asks again after {tail!r}",
            lambda asked=asked: request.done() or calls(server, "LOCK.ACQUIRE") > asked,
        )
        assert not request.done(), f"after {tail!r}: {request.answer()}"
    vacate(server, "k")
    pass_on([request])


@scenario(reach=Reach.PACKAGES)
def lost_grant_is_found_by_polling(trial):
    server = trial.server(*ANY_KEEP)
    proxy = trial.proxy(server)
    driver = subscribed_driver(trial, server, proxy)
    occupy(server, "k")
    requests = queue_up(server, driver, "k", 2, keep=6000)
    stall = proxy.stall(rb"\nmessage\r")
    vacate(server, "k")
    stall.wait()
    pass_on_in_order(requests)


@scenario(reach=Reach.PACKAGES, new_module=True)
def killed_waiters_leave_the_lock_idle_for_a_second(trial):
    server = trial.server()
    victim = trial.driver(server)
    occupy(server, "k")
    queue_up(server, victim, "k", 50, keep=LONGEST_KEEP_MS)
    victim.kill()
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
