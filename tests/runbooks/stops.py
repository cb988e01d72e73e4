"""Stops servers as systemd does, and records what that costs a client."""

import contextlib
import math
import os
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from testkit import TIMEOUT_S, wait_until
from testkit.client import Client, ReplyError
from testkit.deployments import PASSWORD, Monitored, Sharded

HELD = "{k}held"
WRITES = "{k}writes"
LEASE_MS = 30000
# Far above the usual pause, and far below a quiet time.
LONG_PAUSE_S = 10


@dataclass
class Cost:
    pause_s: float
    lost_lock: bool
    lost_writes: int

    def __str__(self):
        lock = "lost" if self.lost_lock else "kept"
        return f"pause {self.pause_s:.1f} s, lock {lock}, {self.lost_writes} writes lost"


def call(port, password, *words):
    """Sends one command, and does not wait long for a frozen server."""
    with contextlib.closing(Client(port)) as client:
        client.socket.settimeout(2)
        client.call(["AUTH", password])
        return client.call(list(map(str, words)))


class Application:
    """Renews one lock, acquires fresh ones, and notes each write that is acknowledged."""

    def __init__(self, shard):
        self.shard = shard
        # In a cluster, a node of another shard that never stops.
        self.guide = shard.processes[-1]
        self.token = self.send("LOCK.ACQUIRE", HELD, "alice", LEASE_MS)
        self.grants, self.last_token = [time.monotonic()], self.token
        # The port of the server that acknowledged each write.
        self.writes = {}
        # When each server that stopped as the primary came back, by its port.
        self.returned = {}
        self.safe_until = 0
        self.is_over = threading.Event()
        self.worker = ThreadPoolExecutor(1).submit(self.work)
        wait_until("the first write", lambda: self.writes or self.worker.done())

    def primary_port(self):
        if isinstance(self.shard, Monitored):
            running = [one for one in self.shard.sentinels if one.process.poll() is None]
            sentinel = (running or self.shard.sentinels)[-1]
            return int(sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")[1])
        if isinstance(self.shard, Sharded):
            return max(self.guide.call("CLUSTER", "SLOTS"))[2][1]
        return self.shard.servers[0].port

    def send(self, *words):
        return call(self.primary_port(), PASSWORD, *words)

    def work(self):
        while not self.is_over.wait(0.1):
            now = time.monotonic()
            with contextlib.suppress(OSError, ReplyError):
                if self.send("LOCK.RENEW", HELD, "alice", LEASE_MS) > 0:
                    self.safe_until = now + LEASE_MS / 1000
                port = self.primary_port()
                call(port, PASSWORD, "SADD", WRITES, now)
                self.writes[str(now).encode()] = port
                if token := self.send("LOCK.ACQUIRE", f"{{k}}{now}", "carol", 100):
                    assert token > self.last_token, "a token has fallen"
                    self.last_token = token
                    self.grants.append(time.monotonic())
                if self.send("LOCK.ACQUIRE", HELD, "bob", 100):
                    assert time.monotonic() > self.safe_until, "two holders"

    def finish(self):
        self.is_over.set()
        self.worker.result()

    def cost(self, last_counted_write=math.inf):
        """Waits until writes work again. The rest of a quiet time counts as a pause.

        An old primary that returns during its replacement accepts writes and then loses them, with
        or without the hook. Those do not count for the servers in `returned`.
        """
        wanted = len(self.writes) + 20
        wait_until("writes work", lambda: len(self.writes) >= wanted or self.worker.done())
        self.finish()
        port = int(self.send("CONFIG", "GET", "port")[1])
        (primary,) = (server for server in self.shard.servers if server.port == port)
        quiet_s = int(primary.info("lock")["lock_quiet_ms"]) / 1000
        ends = [*self.grants[1:], time.monotonic() + quiet_s]
        pause_s = max(end - start for start, end in zip(self.grants, ends, strict=True))
        ends_of_counting = {one: at for one, at in self.returned.items() if one != port}
        counted = {
            write
            for write, server in self.writes.items()
            if float(write) <= ends_of_counting.get(server, last_counted_write)
        }
        return Cost(
            pause_s,
            lost_lock=primary.lock(HELD)["token"] != self.token,
            lost_writes=len(counted.difference(primary.call("SMEMBERS", WRITES))),
        )


class Systemd:
    """Runs the hook before it stops one of the servers in `hooked`.

    For the servers in `with_old_hook`, that is the hook of `old_program`.
    """

    def __init__(self, program, old_program, shard, has_hook):
        self.program, self.old_program, self.shard = program, old_program, shard
        self.hooked = shard.servers if has_hook else []
        self.with_old_hook = []
        self.journal = []
        self.last_counted_write = math.inf
        self.hooks, self.exits = [], {0, 1}

    def run_hook(self, server):
        clean = {name: value for name, value in os.environ.items() if not name.startswith("REDIS")}
        program = self.old_program if server in self.with_old_hook else self.program
        started = time.monotonic()
        with subprocess.Popen(
            [program, "failover", "--before-stop", "--url", f"redis://{server}"],
            env={**clean, **self.shard.login},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as hook:
            self.hooks.append(hook)
            for line in hook.stdout:
                self.journal.append(f"{server} {time.monotonic() - started:4.1f} s: {line.strip()}")
        assert hook.returncode in self.exits, hook.returncode

    def kill_hooks(self):
        self.exits.add(-signal.SIGKILL)
        for hook in self.hooks:
            hook.kill()

    def has_logged(self, words):
        return any(words in line for line in self.journal)

    def stop(self, server):
        if server in self.hooked:
            self.run_hook(server)

        # Redis ignores TERM while it writes its first append-only file.
        def has_stopped():
            server.process.terminate()
            return server.process.poll() is not None

        wait_until("the server stops", has_stopped, interval=0.1)

    def restart(self, server):
        self.stop(server)
        server.start_again()

    @contextlib.contextmanager
    def restarting(self, *servers):
        """Restarts these servers at once, while the block runs."""
        with ThreadPoolExecutor(len(servers)) as threads:
            restarts = [threads.submit(self.restart, server) for server in servers]
            yield
            for restart in restarts:
                restart.result(TIMEOUT_S)
