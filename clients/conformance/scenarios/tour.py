"""Each path through an adapter once, in one process: cheap enough for all versions."""

from testkit import TlsServer

from .nodes import Quorum
from .registry import Reach, scenario
from .steps import (
    ANY_KEEP,
    FOR_EVER_MS,
    SUBSCRIBER_IDLE_S,
    hold,
    occupy,
    pass_on,
    prefix_of,
    queue_up,
    waiters,
    warm_driver,
)


@scenario(reach=Reach.VARIANTS)
def quorum_then_tls_then_exit(trial):
    prefix = prefix_of(trial)
    quorum = Quorum(trial, nodes=1)
    for coordinator in quorum.coordinators:
        coordinator.password = "secret"
        coordinator.call("CONFIG", "SET", "requirepass", coordinator.password)
    driver = warm_driver(trial, quorum, prefix=prefix)
    quorum.occupy(prefix + "k")
    assert driver.send("inspect", key="k").field("locked")
    request = driver.acquire("k")
    assert driver.acquire("k", wait=1000).error() == "busy"
    assert not request.done(), request.answer()
    quorum.vacate(prefix + "k")
    pass_on([request])
    driver.send("disconnect").ok()

    server = trial.start(TlsServer, *ANY_KEEP)
    driver.connect(server, prefix=prefix).ok()
    lock = hold(driver, "k")
    [first] = queue_up(server, driver, "k", 1, prefix, keep=FOR_EVER_MS)
    assert lock.guard("INCR", ["n"]).field("reply") == 1
    assert server.call("GET", prefix + "n") == b"1"
    assert driver.send("inspect", key="k").field("grants")[0]["token"] == lock.token()
    assert lock.release()
    first.token()
    first.extend(FOR_EVER_MS).ok()
    assert first.release()
    occupy(server, prefix + "k")
    queue_up(server, driver, "k", 2, prefix, keep=FOR_EVER_MS)
    driver.send("exit")
    assert driver.process.wait(SUBSCRIBER_IDLE_S - 1) == 0
    assert waiters(server) == 0
