"""A lock with a maximum hold is free by its limit, whatever its holder does."""

import time
from collections.abc import Callable

from driver import Driver
from testkit import Server
from trial import Trial

from .memory import InMemory, inspect
from .nodes import Quorum
from .registry import Reach, scenario
from .steps import FOR_EVER_MS, SLACK_S, assert_cause, calls, hold, sleep_until, warm_driver, within

TTL_MS = 4500
MOST_MS = 7000
# A request's way to the server on a loaded machine. Far less than a renewal that is not cut adds.
DELAY_MS = 700
SETTING = "at.?most"


def assert_lease_is_limited(left_ms: Callable[[], int], granted: float) -> None:
    passed = (time.monotonic() - granted) * 1000
    left = left_ms()
    assert left <= max(MOST_MS - passed, 0) + DELAY_MS, f"{left} ms left after {passed:.0f} ms"


def hangs(driver: Driver, left_ms: Callable[[], int]) -> None:
    """The work goes on past the limit, after a re-entry and an extension."""
    lock = hold(driver, "k", ttl=TTL_MS, hold_at_most=MOST_MS, reentrant=True)
    granted = time.monotonic()
    told = lock.lost()
    sleep_until(granted + TTL_MS / 1000 + 0.1)
    assert left_ms() > 0, "it was not renewed"
    assert_lease_is_limited(left_ms, granted)
    inner = lock.reenter()
    inner.token()
    lock.extend(60_000).ok()
    assert_lease_is_limited(left_ms, granted)
    assert within(granted + MOST_MS / 1000 - time.monotonic(), told).field("lost")
    assert not lock.held()
    successor = within(0, driver.acquire("k", handle=True))
    assert successor.token() > lock.token()
    assert successor.release()


def is_stopped(driver: Driver, take: Callable[[], object]) -> None:
    """With this `ttl`, only a capped first lease frees the lock."""
    lock = hold(driver, "stopped", ttl=FOR_EVER_MS, hold_at_most=2000)
    driver.freeze()
    assert take(), "the lock outlasts its limit"
    driver.thaw()
    assert not lock.held()
    assert not lock.release()


def take_within_limit(server: Server, command: str) -> object:
    return server.call(command, "stopped", "runner", 1000, "BLOCK", 2000 + SLACK_S * 1000)


@scenario(reach=Reach.PACKAGES, safety=True)
def on_a_server(trial: Trial) -> None:
    server = trial.server()
    driver = warm_driver(trial, server)
    hangs(driver, lambda: server.lock("k")["ttl"])
    is_stopped(driver, lambda: take_within_limit(server, "LOCK.ACQUIRE"))


@scenario(reach=Reach.PACKAGES, safety=True)
def over_a_quorum(trial: Trial) -> None:
    quorum = Quorum(trial, nodes=1)
    driver = warm_driver(trial, quorum)
    hangs(driver, lambda: quorum.nodes[0].call("PTTL", "k"))
    is_stopped(driver, lambda: take_within_limit(quorum.second, "LOCK.QACQUIRE"))


@scenario(reach=Reach.PACKAGES, unless="wrapped")
def in_memory(trial: Trial) -> None:
    driver = InMemory(trial).driver
    hangs(driver, lambda: max((g["ttl"] for g in inspect(driver, "k")["grants"]), default=0))


@scenario(reach=Reach.PACKAGES)
def what_makes_no_sense_is_refused(trial: Trial) -> None:
    server = trial.server()
    driver = trial.driver(server)
    assert_cause(driver.acquire("k", hold_at_most=5000, renew=False), SETTING)
    assert_cause(driver.acquire("k", hold_at_most=5000, hold_at_least=5001), SETTING)
    assert calls(server, "LOCK.ACQUIRE") == 0
    assert_cause(hold(driver, "k", hold_at_most=60_000, handle=True).export(), SETTING)
