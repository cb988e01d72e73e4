"""Follows the READMEs' advice for plain commands over a connection pool."""

import contextlib
import queue
import re
import time
from concurrent.futures import ThreadPoolExecutor

from set_up import stock

from testkit import MODULE, TIMEOUT_S, guide, wait_until
from testkit.paths import ROOT

CONNECTIONS, WAITERS = 4, 16
TTL_MS, KEEP_MS = 600000, 60000


def poll(_server, call, request, _owner):
    pause_ms = int(re.search(r"poll instead.* every (\d+) ms", guide.text("commands.md"))[1])
    wait_until("the grant", lambda: call(request), interval=pause_ms / 1000)


def subscribe_outside_the_pool(server, call, request, owner):
    assert "a small pool. Subscribe outside that pool" in guide.text("commands.md")
    with contextlib.closing(server.connect()) as subscriber:
        subscriber.call(f"SUBSCRIBE {owner}")
        while not call(f"{request} NOTIFY {owner}"):
            subscriber.read()


def assert_holder_renews_and_all_take_turns(flavour, wait):
    pool = queue.Queue()

    def call(command):
        client = pool.get(timeout=TIMEOUT_S)
        try:
            return client.call(command)
        finally:
            pool.put(client)

    def take_a_turn(owner):
        request = f"LOCK.ACQUIRE order {owner} {TTL_MS} REQID {owner} QUEUE {KEEP_MS}"
        wait(server, call, request, owner)
        assert call("INCR inside") == 1
        # The work, during which a second holder would be counted.
        time.sleep(0.05)
        call("DECR inside")
        return call(f"LOCK.RELEASE order {owner}")

    with (
        ThreadPoolExecutor(WAITERS) as threads,
        stock(flavour, modules=[MODULE]) as server,
        contextlib.ExitStack() as clients,
    ):
        for _ in range(CONNECTIONS):
            pool.put(clients.enter_context(contextlib.closing(server.connect())))
        assert call(f"LOCK.ACQUIRE order alice {TTL_MS}") > 0
        releases = threads.map(take_a_turn, (f"bob{number}" for number in range(WAITERS)))
        wait_until("all wait", lambda: len(call(f"LOCK.QUEUE order COUNT {WAITERS}")) == WAITERS)
        assert call(f"LOCK.RENEW order alice {TTL_MS}") == 1
        assert call("LOCK.RELEASE order alice") == 1
        assert list(releases) == [1] * WAITERS


def holder_renews_while_waiters_queue_over_its_pool(_options, flavour):
    for name, word in (("README.md", "pool"), ("README.zh-CN.md", "连接池")):
        assert re.search(rf"^\*\*`BLOCK`.*{word}.*`QUEUE`", (ROOT / name).read_text(), re.M), name
    for wait in (poll, subscribe_outside_the_pool):
        assert_holder_renews_and_all_take_turns(flavour, wait)
