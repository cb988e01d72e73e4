"""Hosts whose servers have a redis.conf, and the planned steps of docs/operate on them."""

import contextlib
import itertools
import os
import re
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from defaults import PATIENCE_S, is_primary
from hosted import PASSWORD, PORT, Hosted
from replicated import DOWN_AFTER_MS, Monitored, Sharded

from testkit import MODULE, ReplyError, wait_until


class Packaged(Hosted):
    """Has Redis' default snapshots, and no module until `redis-lock setup`."""

    def __init__(self, network, host, home, options):
        super().__init__(network, host, home, {**options, "save": [3600, 1]}, modules=())

    @property
    def file(self):
        return self.home / "redis.conf"

    @property
    def module(self):
        return self.home / MODULE.name

    def _arguments(self):
        if not self.file.exists():
            self.file.write_text(" ".join(map(str, super()._arguments())).replace("--", "\n"))
        return [self.file]

    def install(self, module):
        """Replaces the file as a package does, so that a running server keeps the old one."""
        self.module.unlink(missing_ok=True)
        shutil.copy(module, self.module)


class WatchedPair(Monitored):
    def _start(self, host, options):
        return Packaged(self.network, host, self.home / host, options)

    @property
    def shards(self):
        return [self.servers]


class ClusterOfSix(Sharded):
    """The first shard has all locks."""

    watcher_count = 4
    _start = WatchedPair._start

    def _set_up(self, servers, watchers, options):
        super()._set_up(servers, watchers[:2], options)
        self.shards = [self.servers]
        for primary, host in zip(self.watchers[:2], watchers[2:], strict=True):
            replica = self._start(host, primary.options)
            for other in self.processes:
                replica.call("CLUSTER", "MEET", other.ip, PORT)
            self.watchers.append(replica)
            name = primary.call("CLUSTER", "MYID")
            self._wait_until_all_list(name, times=1)
            replica.call("CLUSTER", "REPLICATE", name.decode())
            self._wait_until_all_list(name, times=2)
            self.shards.append([primary, replica])


class Operator:
    def __init__(self, layout, program):
        self.layout, self.program = layout, program
        self.is_cluster = isinstance(layout, Sharded)
        self._failed_over_at = {}

    def roles(self, shard):
        """The primary, and then the replica."""
        return sorted(shard, key=lambda server: not is_primary(server))

    def redis_lock(self, server, *words):
        """Runs the CLI on the server's host."""
        login = dict.fromkeys(["REDIS_LOCK_AUTH", "REDIS_LOCK_SENTINEL_AUTH"], PASSWORD)
        print(time.strftime("%H:%M:%S"), f"{server}: redis-lock", *words)
        command = [*self.layout.network.on(server.host), self.program, *words]
        command += ["--url", f"redis://{server.ip}:{PORT}"]
        subprocess.run(command, env={**os.environ, **login}, check=True)

    def restart(self, server):
        server.process.terminate()
        server.process.wait(PATIENCE_S)
        server.start_again()
        self.settle()

    def restart_with(self, server, module):
        is_first = not server.module.exists()
        server.install(module)
        if is_first:
            options = ["--best-effort", "--yes", "--module", server.module]
            self.redis_lock(server, "setup", *options, server.file)
        self.restart(server)

    def install(self, module):
        """Installs, upgrades or rolls back: first the replica, and after a failover the primary."""
        for shard in self.layout.shards:
            primary, replica = self.roles(shard)
            self.restart_with(replica, module)
            self.outwait_votes(shard)
            self.await_end_of_pause(primary)
            is_first = not primary.module.exists()
            self.redis_lock(primary, "failover", *["--no-rewrite"] * is_first)
            self.restart_with(primary, module)

    def reboot_each_host(self):
        for shard in self.layout.shards:
            self.outwait_votes(shard)
            for server in reversed(self.roles(shard)):
                self.redis_lock(server, "failover", "--before-stop")
                self.restart(server)
        for sentinel in [] if self.is_cluster else self.layout.watchers:
            self.restart(sentinel)

    def await_end_of_pause(self, primary):
        """Until then, `redis-lock failover` refuses. Short leases are granted sooner."""
        wait_until(
            "the pause is over",
            lambda: primary.info("everything").get("lock_quiet_ms", "0") == "0",
            PATIENCE_S,
            interval=0.5,
        )

    def await_promotion(self, replica):
        wait_until("the promotion", lambda: is_primary(replica), PATIENCE_S, interval=0.1)

    def outwait_votes(self, shard):
        """No command shows when a cluster would vote again, so this has to wait for a time."""
        if self.is_cluster:
            last = self._failed_over_at.get(shard[0], (None, 0))[1]
            time.sleep(max(0, last + 4 * DOWN_AFTER_MS / 1000 - time.monotonic()))

    def settle(self):
        """Waits until each primary has its replica, and the Sentinels or the cluster know that."""

        def is_in_sync(shard):
            primary, replica = self.roles(shard)
            link = replica.info("replication").get("master_link_status")
            return is_primary(primary) and link == "up"

        def knows_roles(watcher):
            if self.is_cluster:
                return not re.search(b"disconnected|[ ,]fail", watcher.call("CLUSTER", "NODES"))
            primary, _ = self.roles(self.layout.servers)
            known = str(watcher.call("SENTINEL", "MASTER", "main"))
            replicas = str(watcher.call("SENTINEL", "REPLICAS", "main"))
            return (
                f"'{primary.ip}'" in known
                and not re.search("_down|disconnected|failover_in_progress|'slave'", known)
                and not re.search("_down|disconnected|'master'|'err'", replicas)
            )

        watchers = self.layout.processes if self.is_cluster else self.layout.watchers
        wait_until(
            "the roles have settled",
            lambda: all(map(is_in_sync, self.layout.shards)) and all(map(knows_roles, watchers)),
            PATIENCE_S,
            interval=0.2,
        )
        for shard in self.layout.shards:
            primary, _ = self.roles(shard)
            if self._failed_over_at.get(shard[0], (None, 0))[0] is not primary:
                self._failed_over_at[shard[0]] = primary, time.monotonic()


class Writer:
    """Writes to whichever server of each shard accepts it, like a client with a stale view."""

    # A hash tag for each shard. The second and the third shard have only the slots 0 and 1.
    TAGS = ("k", "06S", "Qi")

    def __init__(self, layout):
        self.layout = layout

    def _write(self, shard, key, is_over):
        acknowledged = set()
        for number, server in enumerate(itertools.cycle(shard)):
            if is_over.wait(0.005):
                return acknowledged
            with contextlib.suppress(OSError, ReplyError):
                server.call("SADD", key, number)
                acknowledged.add(number)

    @contextlib.contextmanager
    def losing_nothing(self, step):
        shards, is_over = self.layout.shards, threading.Event()
        keys = [f"{{{tag}}}{step}" for tag in self.TAGS[: len(shards)]]
        with ThreadPoolExecutor(len(shards)) as threads:
            writes = threads.map(self._write, shards, keys, itertools.repeat(is_over))
            try:
                yield
            finally:
                is_over.set()
        for shard, key, acknowledged in zip(shards, keys, writes, strict=True):
            primary = max(shard, key=self.layout.online_replicas)
            lost = acknowledged.difference(map(int, primary.call("SMEMBERS", key)))
            print(f"{step} lost {len(lost)} of {len(acknowledged)} writes on {primary}")
            assert acknowledged and not lost, f"{step} lost the writes {sorted(lost)}"
