"""Rule 1: never two inside."""

from testkit import wait_until

from .registry import Reach, scenario
from .steps import FOR_EVER_MS, calls, is_free, waiters, warm_driver


@scenario()
def one_object_shared_by_workers(trial):
    server = trial.server()
    result = trial.driver(server).send("contend", key="k", workers=6, rounds=10)
    assert (result.field("entered"), result.field("most_inside")) == (60, 1), result.answer()
    assert is_free(server, "k")


def refuses_reply_of(trial, command):
    server = trial.server("--rename-command", command, "LOCK.ACQUIRE", modules=())
    request = trial.driver(server).acquire("k", wait=5000)
    assert request.error() == "other", request.answer()
    assert calls(server, command) > 0


@scenario(reach=Reach.PACKAGES)
def a_status_is_no_token(trial):
    refuses_reply_of(trial, "HMSET")


@scenario(reach=Reach.NONE)
def an_array_is_no_token(trial):
    refuses_reply_of(trial, "MGET")


@scenario(reach=Reach.PACKAGES)
def grant_expires_before_its_reply_arrives(trial):
    server = trial.server()
    proxy = trial.proxy(server)
    driver = warm_driver(trial, proxy)
    grants = server.info("lock")["lock_grants"]
    proxy.delay = 0.7
    request = driver.acquire("k", ttl=300)
    wait_until("the server grants the lock", lambda: server.info("lock")["lock_grants"] != grants)
    assert server.call("LOCK.ACQUIRE", "k", "runner", FOR_EVER_MS, "BLOCK", 0)
    proxy.delay = 0
    wait_until("the reply has had its effect", lambda: request.done() or waiters(server) == 1)
    assert not request.done(), f"while the runner holds the lock: {request.answer()}"
