"""The shards on which the stop hook is tested."""

from testkit import Proxy, wait_until
from testkit.deployments import Installed, Monitored, Replicated, Sharded


class Plain(Replicated):
    """Has the guide's settings, the documented users, and the default delay of a resync."""

    is_secured = True
    sync_delay_s = 5
    persistence = "appendonly yes"

    def _start_protected(self, *lines, needs_replicas=False):
        needed = (self.replicas + 1) // 2 * needs_replicas
        lines += (self.persistence, f"repl-diskless-sync-delay {self.sync_delay_s}")
        return super()._start_protected(*lines, f"min-replicas-to-write {needed}")


class Cluster(Plain, Sharded):
    pass


class Sentinel(Plain, Monitored):
    """Only the first Sentinel has the servers' IP address."""

    def _set_up(self):
        Replicated._set_up(self)
        lines = (
            f"sentinel monitor main 127.0.0.1 {self.primary().port} 2",
            f"sentinel down-after-milliseconds main {self.timeout_s * 1000}",
            f"sentinel failover-timeout main {self.timeout_s * 4000}",
            *self._sentinel_security(),
        )
        self.sentinels = [self._start(*lines, modules=[])]
        for host in ("127.0.0.2", "127.0.0.3"):
            there = (f"bind 127.0.0.1 {host}", f"sentinel announce-ip {host}")
            self.sentinels.append(self._start(*lines, *there, modules=[]))
        whole = f"slaves={self.replicas},sentinels=3"
        wait_until(
            "the Sentinels know everybody",
            lambda: all(whole in one.info("sentinel")["master0"] for one in self.sentinels),
            interval=0.2,
        )


class SentinelWithProxy(Sentinel):
    """The preferred successor is reached through a proxy."""

    def _start_servers(self):
        super()._start_servers()
        replica = self.servers[1]
        self.proxy = Proxy(replica)
        replica.crash()
        replica.add_line(f"replica-announce-port {self.proxy.port}\nreplica-priority 1")
        replica.start_again()


class SentinelOfTwo(Sentinel):
    replicas = 1


class AtTheDefaults(Plain):
    """One replica, and neither lock.max-ttl nor min-replicas-to-write."""

    is_protected = False
    replicas = 1

    def _start_protected(self, *lines: str, needs_replicas: bool = False) -> Installed:
        return super()._start_protected(*lines)


class SentinelAtTheDefaults(AtTheDefaults, Sentinel):
    pass


class ClusterAtTheDefaults(AtTheDefaults, Cluster):
    pass


class SentinelOfFive(Sentinel):
    replicas = 4


class SentinelWithSnapshots(Sentinel):
    persistence = "save 3600 1"


class ClusterWithSnapshots(Cluster):
    persistence = "save 3600 1"


class SentinelSavingAtStop(Sentinel):
    persistence = 'save ""\nshutdown-on-sigterm save'


class SentinelWithoutPersistence(Sentinel):
    persistence = 'save ""'


class ClusterWithoutPersistence(Cluster):
    persistence = 'save ""'


class StockCluster(Cluster):
    lines = ("cluster-node-timeout 15000",)


class ClusterOfFive(Cluster):
    replicas = 4


class LaxCluster(Cluster):
    """Like Sentinel, this cluster promotes a restarted replica that has not synced."""

    lines = ("cluster-replica-validity-factor 0",)


class LaxClusterWithSnapshots(LaxCluster):
    persistence = "save 3600 1"
