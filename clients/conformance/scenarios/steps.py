"""Constants and steps that scenarios share."""

import os
import re
import time
from concurrent.futures import FIRST_COMPLETED, as_completed, wait

from testkit import TIMEOUT_S, wait_until

# For every random choice of a scenario. The runner names it when one fails.
SEED = int(os.environ.get("REDIS_LOCK_SEED", "1"))

# From docs/contributing/clients.md.
ATTEMPT_TIMEOUT_S = 2
GRACE_S = 1
CANCELLATION_GRACE_S = 0.25
IN_FLIGHT = 256
CONNECTIONS = 4
SUBSCRIBER_IDLE_S = 10
PING_INTERVAL_S = 3
QUORUM_CONNECTIONS = 64
QUORUM_IDLE_S = 10

# What a loaded machine may add to a time limit.
SLACK_S = 2

# The server rounds, and reads another clock than the runner.
CLOCK_ERROR_MS = 50

# Twice what the largest pool has by default, that of redis-py.
CROWD = 200

# Longer than any client waits for a reply by default, but for Lettuce, which takes 60 s.
LONG_MS = 6000

# The longest that the server allows by default, for crowds that keep a busy machine from asking.
LONGEST_KEEP_MS = 60_000

# What lasts for so long does not go away by itself while the runner waits.
FOR_EVER_MS = 600_000

# Server settings that allow a `keep` with which only notifications wake a waiter.
ANY_KEEP = ("--lock.max-keep", FOR_EVER_MS)


def hold(driver, key, **options):
    lock = driver.acquire(key, **options)
    lock.token()
    return lock


def warm_driver(trial, server, **options):
    """A driver that has opened its connections and loaded its code.

    A scenario needs one if a time limit applies to its first calls: a cold JVM can take seconds.
    """
    driver = trial.driver(server, **options)
    assert hold(driver, "warm-up").release()
    return driver


def warm_application(driver):
    """The same for the application's own commands, which take another path than the locks."""
    driver.send("get", key="x").ok()


def occupy(server, key):
    assert server.call("LOCK.ACQUIRE", key, "runner", FOR_EVER_MS)


def vacate(server, key):
    assert server.call("LOCK.RELEASE", key, "runner") == 1


def wait_for_waiters(server, key, count):
    wait_until(f"{key} has {count} waiters", lambda: server.lock(key)["waiters"] == count)


def queue_up(server, driver, key, count, prefix="", **options):
    """Starts acquires, each when the one before is in the queue. The client adds the prefix."""
    requests = []
    ahead = server.lock(prefix + key)["waiters"]

    def is_queued():
        assert not requests[-1].done(), f"it did not wait: {requests[-1].answer()}"
        return server.lock(prefix + key)["waiters"] == ahead + len(requests)

    for _ in range(count):
        requests.append(driver.acquire(key, **options))
        wait_until(f"{key} has {ahead + len(requests)} waiters", is_queued)
    return requests


def subscribed_driver(trial, server, link=None):
    """A driver whose subscription is confirmed and stays. The server needs ANY_KEEP."""
    driver = trial.driver(link or server)
    occupy(server, "parked")
    first, _ = queue_up(server, driver, "parked", 2, ttl=FOR_EVER_MS, keep=FOR_EVER_MS)
    wait_until("the package subscribes", lambda: subscribers(server))
    vacate(server, "parked")
    first.token()
    # An extension replaces the claim, so no request for this lock follows.
    first.extend(FOR_EVER_MS).ok()
    return driver


def pass_on(requests):
    """Releases each lock as soon as it is granted."""
    releases = []
    for request in as_completed(requests, TIMEOUT_S):
        request.token()
        releases.append(request.start_release())
    assert all(release.field("held") for release in releases), "a lock was lost"


def pass_on_in_order(requests):
    """The same for one exclusive lock: each gets it after the release of the one before."""
    releases = []
    for number, request in enumerate(requests):
        wait(requests[number:], TIMEOUT_S, FIRST_COMPLETED)
        early = [later.answer() for later in requests[number + 1 :] if later.done()]
        assert not early, f"answered before number {number} has released the lock: {early}"
        request.token()
        releases.append(request.start_release())
    assert all(release.field("held") for release in releases), "a lock was lost"
    # Each grant has a higher token than the one before.
    tokens = [request.token() for request in requests]
    assert tokens == sorted(tokens), f"not in the order of arrival: {tokens}"


def is_free(server, key):
    lock = server.lock(key)
    return lock["state"] == b"free" and lock["waiters"] == 0


def within(seconds, request):
    """Fails unless the request is answered within a time limit that the rules promise."""
    assert wait([request], seconds + SLACK_S).done, f"no answer within {seconds} + {SLACK_S} s"
    return request


def assert_cause(request, pattern):
    assert request.error() == "other", request.answer()
    assert re.search(pattern, request.field("text"), re.IGNORECASE), request.answer()


def prefix_of(trial):
    return "shop:" if "prefix" in trial.target.traits else ""


def owner_of(server, key):
    return server.lock(key)["owners"][0].decode()


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


def assert_lasts(server, key, since, ms):
    """Fails if the server frees the lock sooner than `ms` after a moment."""
    left = server.lock(key)["ttl"]
    passed = (time.monotonic() - since) * 1000
    assert passed + left >= ms - CLOCK_ERROR_MS, f"{left} ms are left after {passed:.0f} of {ms}"


def calls(server, command):
    """How often the server has run or rejected a command."""
    stats = {name.lower(): line for name, line in server.info("commandstats").items()}
    line = stats.get(f"cmdstat_{command.lower()}", "")
    return sum(map(int, re.findall(r"\b(?:rejected_)?calls=(\d+)", line)))


def wait_for_call(server, command):
    before = calls(server, command)
    wait_until(f"the server gets {command}", lambda: calls(server, command) > before)


def subscribers(server):
    return len(server.call("PUBSUB", "CHANNELS", "redis-lock:*"))


def connections_opened(server):
    return int(server.info("stats")["total_connections_received"])


def waiters(server):
    return int(server.info("lock")["lock_waiters"])
