"""Rule 2: a loss reaches the work, and only the work."""

import re
import time
from concurrent.futures import wait

from testkit import wait_until

from .registry import Reach, scenario
from .steps import SLACK_S, calls, hold, warm_driver, within


@scenario()
def told_and_logged_when_the_lock_is_gone(trial):
    server = trial.server()
    key = "order:17\nsecond line"
    lock = hold(warm_driver(trial, server), key, ttl=6000)
    told = lock.lost()
    assert lock.held()
    server.call("DEL", key)
    assert within(2, told).field("lost")
    assert not lock.held()
    assert not lock.release()
    wait_until("the loss is logged", lambda: "was lost" in trial.log(), 10)
    lines = [line for line in trial.log().splitlines() if "was lost" in line]
    assert len(lines) == 1, lines
    assert re.search("order:17.+second line", lines[0]), "the key is missing or not escaped"


@scenario(reach=Reach.PACKAGES)
def held_reads_the_clock(trial):
    server = trial.server()
    lock = hold(warm_driver(trial, server), "k", ttl=3000)
    assert lock.held()
    server.freeze()
    assert not lock.held(block=3100)


@scenario(reach=Reach.PACKAGES)
def nothing_fires_after_the_release(trial):
    """Releases and renewals are under way together, so some renewals find their lock released."""
    server = trial.server()
    driver = trial.driver(server)
    locks = [hold(driver, f"k{number}", ttl=6000) for number in range(10)]
    notices = [lock.lost() for lock in locks]
    server.call("CLIENT", "PAUSE", 2500, "WRITE")
    releases = []
    for lock in locks:
        time.sleep(0.25)
        releases.append(lock.start_release())
    assert all(release.field("held") for release in releases)
    time.sleep(SLACK_S)
    renewals = calls(server, "LOCK.RENEW")
    fired = wait(notices, 5).done
    assert not any(notice.field("lost") for notice in fired)
    assert calls(server, "LOCK.RENEW") == renewals, "a released lock was renewed"
    assert "was lost" not in trial.log()
