"""The layouts with failover: a primary and its replicas, under Sentinels or as a shard.

They have two replicas and the strict settings of docs/operate/failures.md, or one and the defaults.
Site N is the hosts serverN, watcherN and clientN.
"""

import contextlib

from hosted import DURABLE, PASSWORD, PORT, Hosted, HostedSentinel
from network import Network

from testkit import flavours, wait_until

DOWN_AFTER_MS = 5000


class Replicated:
    """`servers` have the locks, and `watchers` decide on a failover."""

    watcher_count: int

    def __init__(self, home, ttl_ms, is_durable, is_strict=True):
        self.home = home
        self.ttl_ms = ttl_ms
        # Long enough for a failover, its quiet time, and some grants.
        self.longest_fault_s = (DOWN_AFTER_MS + ttl_ms) / 1000 + 12
        self.clients = [f"client{site}" for site in range(3)]
        servers = [f"server{site}" for site in range(3 if is_strict else 2)]
        watchers = [f"watcher{site}" for site in range(self.watcher_count)]
        self.network = Network([*servers, *watchers, *self.clients])
        strict = {"lock.max-ttl": ttl_ms, "min-replicas-to-write": 1, "min-replicas-max-lag": 2}
        options = {
            **(strict if is_strict else {}),
            "masterauth": PASSWORD,
            "repl-diskless-sync-delay": 0,
            **(DURABLE if is_durable else {}),
        }
        self._set_up(servers, watchers, options)
        wait_until("the primary has all replicas", self.has_all_replicas, interval=0.1)
        if self.servers[0].modules:
            self.servers[0].call("LOCK.QUIET", "END")

    def _set_up(self, servers, watchers, options):
        raise NotImplementedError

    def _start(self, host, options):
        return Hosted(self.network, host, self.home / host, options)

    @property
    def processes(self):
        return [*self.servers, *self.watchers]

    def online_replicas(self, server):
        """How many it has heard from lately. 0 unless it is a primary that runs."""
        with contextlib.suppress(ConnectionError):
            fields = server.info("replication")
            if fields["role"] == "master":
                return int(fields.get("min_slaves_good_slaves", fields["connected_slaves"]))
        return 0

    def has_all_replicas(self):
        return self.online_replicas(self.leader()) == len(self.servers) - 1

    def leader(self):
        """The server that has the most replicas."""
        return max(self.servers, key=self.online_replicas)

    def site(self, server):
        """The hosts beside a server, and its own."""
        return {host for host in self.network.hosts if host[-1] == server.host[-1]}


class Monitored(Replicated):
    watcher_count = 3

    def _set_up(self, servers, watchers, options):
        primary = self._start(servers[0], options)
        options = {**options, "replicaof": [primary.ip, PORT]}
        self.servers = [primary, *(self._start(host, options) for host in servers[1:])]
        # Sentinels look for further replicas only every ten seconds.
        wait_until("the primary has all replicas", self.has_all_replicas, interval=0.1)
        lines = [
            f"sentinel monitor main {primary.ip} {PORT} 2",
            f"sentinel auth-pass main {PASSWORD}",
            f"sentinel down-after-milliseconds main {DOWN_AFTER_MS}",
            # After a split vote, the next election waits for twice this time.
            f"sentinel failover-timeout main {DOWN_AFTER_MS}",
        ]
        self.watchers = [
            HostedSentinel(self.network, host, self.home / host, lines) for host in watchers
        ]

        def knows_all(sentinel):
            return f"slaves={len(servers) - 1},sentinels=3" in sentinel.info("sentinel")["master0"]

        wait_until(
            "the Sentinels know everybody", lambda: all(map(knows_all, self.watchers)), interval=0.1
        )

    def connection(self, site):
        """For application.py: the kind of client, its addresses, and one fixed address."""
        return "sentinel", starting_at(site, self.watchers), starting_at(site, self.servers)[0]


class Sharded(Replicated):
    """Two more primaries have one slot each, and vote."""

    watcher_count = 2

    def _set_up(self, servers, watchers, options):
        options = {
            **options,
            **flavours.cluster_settings(flavours.DEFAULT),
            "cluster-allow-replica-migration": "no",
            "cluster-node-timeout": DOWN_AFTER_MS,
        }
        self.servers = [self._start(host, options) for host in servers]
        self.watchers = [self._start(host, options) for host in watchers]
        primary, *replicas = self.servers
        primary.call("CLUSTER", "ADDSLOTSRANGE", 2, 16383)
        for slot, watcher in enumerate(self.watchers):
            watcher.call("CLUSTER", "ADDSLOTS", slot)
        for number, node in enumerate(self.processes):
            node.call("CLUSTER", "SET-CONFIG-EPOCH", number + 1)
            for other in self.processes[:number]:
                node.call("CLUSTER", "MEET", other.ip, PORT)
        name = primary.call("CLUSTER", "MYID")
        self._wait_until_all_list(name, times=1)
        for replica in replicas:
            replica.call("CLUSTER", "REPLICATE", name.decode())
        self._wait_until_all_list(name, times=len(servers))

    def _wait_until_all_list(self, name, times):
        def lists(node):
            is_up = b"cluster_state:ok" in node.call("CLUSTER", "INFO")
            return is_up and node.call("CLUSTER", "NODES").count(name) == times

        wait_until("the nodes agree", lambda: all(map(lists, self.processes)), interval=0.1)

    def site(self, server):
        """Without a watcher, since a failover takes the votes of both."""
        return super().site(server) - {watcher.host for watcher in self.watchers}

    def connection(self, site):
        return "cluster", starting_at(site, self.servers), starting_at(site, self.servers)[0]


def starting_at(site, servers):
    return [server.ip for server in servers[site:] + servers[:site]]
