"""Locks that pass from one process to another."""

import time

from .nodes import Quorum
from .registry import Reach, scenario
from .steps import (
    FOR_EVER_MS,
    assert_cause,
    assert_lasts,
    calls,
    hold,
    is_free,
    owner_of,
    prefix_of,
    warm_driver,
)

KEY = "订单.17 \0\n{é"


def handle_of(token, **changes):
    """A handle of the runner's lock `k`."""
    fields = {"version": "lock1", "where": "s", "lease": "r", "key": b"k".hex()}
    fields |= {"owner": b"runner".hex(), "token": token, "ttl": 30_000, "hold": 0, "cap": 0}
    return ".".join(map(str, (fields | changes).values()))


def pass_round(drivers, key, **options):
    """Returns the lock after each package has exported and resumed it, and the last handle."""
    lock = hold(drivers[-1], key, ttl=FOR_EVER_MS, handle=True, **options)
    token = lock.token()
    for driver in drivers:
        handle = lock.export().field("handle")
        assert not lock.held()
        assert lock.release()
        lock = driver.resume(handle)
        assert lock.token() == token
    return lock, handle


@scenario(together=True)
def through_every_language(trial):
    server = trial.server()
    drivers = [warm_driver(trial, server, target=target) for target in trial.targets]
    for lease, options in (("r", {}), ("f", {"renew": False}), ("r", {"shared": True})):
        lock, handle = pass_round(drivers, KEY, **options)
        names = {"key": KEY.encode().hex(), "owner": owner_of(server, KEY).encode().hex()}
        expected = handle_of(lock.token(), lease=lease, ttl=FOR_EVER_MS, **names)
        # A slow reply leaves a cap.
        assert handle.split(".")[:-1] == expected.split(".")[:-1], handle
        assert lock.release()
        assert is_free(server, KEY)
        assert {driver.resume(handle).error() for driver in drivers} == {"lost"}
    asked = time.monotonic()
    lock, _ = pass_round(drivers, "job", hold_at_least=60_000)
    assert lock.release()
    assert_lasts(server, "job", asked, 60_000)
    assert server.lock("job")["ttl"] <= 60_000


@scenario(together=True)
def through_every_language_over_a_quorum(trial):
    quorum = Quorum(trial)
    drivers = [warm_driver(trial, quorum, target=target) for target in trial.targets]
    lock, handle = pass_round(drivers, KEY)
    assert handle.startswith("lock1.q.r."), handle
    assert lock.release()
    quorum.wait_until_empty()
    for driver in drivers:
        assert driver.resume(handle).error() == "lost"
        assert_cause(driver.resume(handle_of(1)), "handle")


@scenario(reach=Reach.PACKAGES)
def only_the_receiver_renews(trial):
    server = trial.server()
    prefix = prefix_of(trial)
    driver = warm_driver(trial, server, prefix=prefix)
    sent = hold(driver, "dropped", ttl=4500, handle=True)
    told = sent.lost()
    # Lets the driver attach its listener before the lock is gone.
    assert sent.held(block=100)
    dropped = sent.export().field("handle")
    assert dropped.split(".")[3] == b"dropped".hex()
    lock = driver.resume(hold(driver, "k", ttl=4500, handle=True).export().field("handle"))
    lock.token()
    time.sleep(4.6)
    assert driver.resume(dropped).error() == "lost"
    assert not (told.done() and told.answer().get("lost"))
    assert server.lock(prefix + "k")["token"] == lock.token()
    assert lock.release()


@scenario(reach=Reach.PACKAGES)
def malformed_handles_are_refused(trial):
    server = trial.server()
    driver = trial.driver(server)
    token = server.call("LOCK.ACQUIRE", "k", "runner", FOR_EVER_MS)
    good = handle_of(token)
    bad = ["", "lock1", good + ".0", good[:-2], *map(handle_of, (0, -1, "1e3", 2**53, 2**70))]
    for name, values in {
        "version": ["lock2"],
        "where": ["q", "x"],
        "lease": ["x"],
        "key": ["6", "6bzz", "aéa"],
        "owner": [""],
        "ttl": [0, ""],
        "hold": [30_001, -1],
    }.items():
        bad += [handle_of(token, **{name: value}) for value in values]
    for handle in bad:
        trial.note(repr(handle))
        assert_cause(driver.resume(handle), "handle")
    assert calls(server, "LOCK.RENEW") == 0
    assert driver.resume(handle_of(token + 1)).error() == "lost"
    assert driver.resume(handle_of(token, cap=20_000)).token() == token

    binary = r"return redis.call('LOCK.ACQUIRE', '\255', 'runner', 600000)"
    lock = driver.resume(handle_of(server.call("EVAL", binary, 0), key="ff"))
    if "token" in lock.answer():
        assert lock.release()
    else:
        assert_cause(lock, "handle")
