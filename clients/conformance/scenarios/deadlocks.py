"""Rule 6: nested and crossed locks are detected, and nothing else is."""

from .registry import Reach, scenario
from .steps import occupy, vacate, wait_for_waiters


@scenario()
def nested_lock(trial):
    server = trial.server()
    driver = trial.driver(server)
    for wait_ms in (None, 60_000):
        request = driver.send("nest", keys=["a", "b", "a"], wait=wait_ms)
        if "reentrant" in trial.target.traits:
            request.ok()
        else:
            assert request.error() == "deadlock", request.answer()
        assert server.call("DBSIZE") == 0


@scenario(reach=Reach.PACKAGES)
def crossed_locks(trial):
    server = trial.server()
    driver = trial.driver(server)
    occupy(server, "gate")
    closer = driver.send("nest", keys=["a", "gate", "b"], wait=None)
    wait_for_waiters(server, "gate", 1)
    other = driver.send("nest", keys=["b", "a"], wait=None)
    wait_for_waiters(server, "a", 1)
    vacate(server, "gate")
    assert closer.error() == "deadlock", closer.answer()
    other.ok()
    assert server.call("DBSIZE") == 0


@scenario(reach=Reach.PACKAGES)
def same_order_is_no_deadlock(trial):
    driver = trial.driver(trial.server())
    for request in [driver.send("nest", keys=["a", "b", "c"], wait=None) for _ in range(20)]:
        request.ok()
