"""Provokes each error of the packages that the troubleshooting page quotes."""

import re

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockError
from testkit import ROOT, Proxy, Server, temporary

PAGE = (ROOT / "docs/troubleshooting.md").read_text()
SECTION = PAGE.split("## Errors from the packages")[1].split("\n## ")[0]
QUOTES = re.findall(r"^\| `([^`]+)`", SECTION, re.MULTILINE)
# test_handlers.py provokes this one at every line of the package.
IN_HANDLER = "a signal handler or a finalizer has interrupted"


def without_module(_server, _client):
    with temporary(Server, modules=()) as stock, redis.Redis(port=stock.port) as client:
        Lock(client, "k").acquire()


def busy(server, client):
    server.call("LOCK.ACQUIRE", "k", "other", 60000)
    Lock(client, "k", wait=0.01).acquire()


def overwritten(_server, client):
    with Lock(client, "k") as lock:
        client.set("k", "data")
        with pytest.raises(LockError):
            lock.extend(30)
        lock.check()


def stopped(server, client):
    server.crash()
    Lock(client, "k", wait=3, failover_timeout=0).acquire()


def paused(server, client):
    server.call("CLIENT", "PAUSE", 60000, "WRITE")
    Lock(client, "k", wait=0, failover_timeout=0).acquire()


def short_lease(server, _client):
    proxy = Proxy(server, delay=0.02)
    try:
        with redis.Redis(port=proxy.port) as distant:
            Lock(distant, "k", ttl=0.01, wait=0).acquire()
    finally:
        proxy.stop()


def asyncio_client(server, _client):
    Lock(redis.asyncio.Redis(port=server.port), "k")


def blocking_client(_server, client):
    AsyncLock(client, "k")


def unknown_client(server, _client):
    client = redis.Sentinel([("127.0.0.1", server.port)]).master_for("main")
    del client.connection_pool.sentinel_manager
    Lock(client, "k", wait=0).acquire()


MISTAKES = {
    "the redis-lock module is not loaded": without_module,
    "was not granted within": busy,
    "is no longer held": overwritten,
    "the server no longer has it": overwritten,
    "cannot reach the server, still waiting": stopped,
    "no reply from the server": paused,
    "raise ttl": short_lease,
    "unexpected keyword argument": lambda _, client: Lock(client, "k", timeout=5),
    "client must be a blocking client of redis-py or valkey-py": asyncio_client,
    "client must be an asyncio client of redis-py or valkey-py": blocking_client,
    "this version of the Redis client is not supported": unknown_client,
}


def test_each_quote_has_a_test():
    assert set(QUOTES) == {*MISTAKES, IN_HANDLER}


@pytest.mark.parametrize("quote", MISTAKES)
def test_the_package_reports_what_the_page_quotes(quote, server, client, caplog):
    with pytest.raises((LockError, redis.RedisError, TypeError)) as failure:
        MISTAKES[quote](server, client)
    assert quote in f"{failure.value}\n{caplog.text}"
