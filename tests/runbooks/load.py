"""An application on the Python package: holders that stay, and workers that compete."""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis

from redis_lock_client import Lock, LockLost, Quorum, close
from testkit import deployments, wait_until

HOLDERS = 100
WORKERS = 3
BUSY = "{k}hot"


def connect(deployment, proxy):
    """A client with default settings. Plain replicas are reached through the proxy."""
    login = {"password": deployment.servers[0].password}
    if isinstance(deployment, deployments.Quorum):
        return Quorum([redis.Redis("127.0.0.1", node.port, **login) for node in deployment.servers])
    if isinstance(deployment, deployments.Monitored):
        addresses = [("127.0.0.1", sentinel.port) for sentinel in deployment.sentinels]
        there = {"password": deployment.sentinels[0].password}
        return redis.Sentinel(addresses, sentinel_kwargs=there).master_for("main", **login)
    if isinstance(deployment, deployments.Sharded):
        return redis.RedisCluster("127.0.0.1", deployment.servers[0].port, **login)
    return redis.Redis("127.0.0.1", proxy.port, **login)


class Load:
    def __init__(self, client, holders=HOLDERS, ttl=None):
        self.client = client
        self.lease = {"ttl": ttl} if ttl else {}
        self.held = {}
        for _ in range(holders):
            self.hold_another()
        self.tokens = [0]
        self.inside = threading.Lock()
        self.is_over = False
        self.threads = ThreadPoolExecutor(WORKERS)
        self.workers = [self.threads.submit(self.compete) for _ in range(WORKERS)]

    def hold_another(self):
        key = f"{{k}}{len(self.held)}"
        self.held[key] = Lock(self.client, key, **self.lease)
        self.held[key].acquire()

    def compete(self):
        lease = {"ttl": 10, **self.lease}
        while not self.is_over:
            # A release whose reply was lost finds no lock when it is repeated.
            with contextlib.suppress(LockLost), Lock(self.client, BUSY, **lease) as lock:
                assert self.inside.acquire(blocking=False), "two holders"
                assert lock.token > self.tokens[-1], "a token fell"
                self.tokens.append(lock.token)
                time.sleep(0.05)
                self.inside.release()

    def wait_for_grants(self):
        wanted = len(self.tokens) + 2 * WORKERS

        def has_got_on():
            for worker in self.workers:
                if worker.done():
                    worker.result()
            return len(self.tokens) >= wanted

        wait_until("the workers are granted the lock", has_got_on)

    def check(self, server):
        """The workers get on, and the server has the lock of each holder."""
        self.wait_for_grants()
        for key, lock in self.held.items():
            lock.check()
            assert server.lock(key)["token"] == lock.token, key

    def finish(self, server):
        """Each holder renews on this server, and has held its lock to the end."""
        ends = {key: server.call("PEXPIRETIME", key) for key in self.held}
        for key, end in ends.items():
            while server.call("PEXPIRETIME", key) <= end:
                self.held[key].check()
                time.sleep(0.1)
        self.check(server)
        assert all(lock.release() for lock in self.held.values())

    def close(self):
        self.is_over = True
        close(self.client)
        self.threads.shutdown()
