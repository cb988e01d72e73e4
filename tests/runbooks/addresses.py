"""The doctor and `redis-lock failover` where servers are not at the addresses that they listen on:
with certificates that have only a host name, and behind mapped ports."""

import contextlib
import json
import shutil
from types import SimpleNamespace

from support import deployed, is_primary, redis_lock

from testkit import Proxy, flavours, free_port, wait_until
from testkit.cluster import node_id
from testkit.deployments import DURABLE, Deployment, Sharded, Single
from testkit.tls import make_certificates

# No server listens on this loopback address. It stands for that of a gateway.
NOWHERE = "127.0.0.9"


class Announced(Deployment):
    """`public` has each process' address for clients. The tests themselves use its plain port."""

    has_names = True
    is_mapped = True

    def _set_up(self):
        self.public, self.proxies = {}, []
        self.host = "localhost" if self.has_names else "127.0.0.1"
        self.authority = make_certificates(self.home / "tls", "DNS:localhost")
        self.flags = ["--tls", "--cacert", str(self.authority)] * self.has_names
        self.connect_all()

    def start_with_tls(self, start, *lines, **options):
        """Returns the process, and its port for TLS."""
        tls = [
            f"tls-cert-file {self.authority.with_name('node.crt')}",
            f"tls-key-file {self.authority.with_name('node.key')}",
            f"tls-ca-cert-file {self.authority}",
            "tls-auth-clients no",
            "tls-replication yes",
        ]
        while True:
            port = free_port()
            try:
                return start(*lines, *tls, f"tls-port {port}", **options), port
            except RuntimeError as error:
                # Another process can take the port before the server does.
                if "already in use" not in str(error):
                    raise
                shutil.rmtree(self.home / str(len(self.processes)))

    def publish(self, start, *lines, **options):
        """Returns the process, the port that it listens on, and its public one."""
        if self.has_names:
            process, inner = self.start_with_tls(start, *lines, **options)
        else:
            process = start(*lines, **options)
            inner = process.port
        port = inner
        if self.is_mapped:
            self.proxies.append(Proxy(SimpleNamespace(address=lambda: {"port": inner})))
            port = self.proxies[-1].port
        self.public[process] = f"{self.host}:{port}"
        return process, inner, port

    def run(self, options, process, *arguments):
        return redis_lock(options, self, self.public[process], *self.flags, *arguments)

    def await_replicas(self):
        primary, *replicas = self.servers
        wait_until(
            "the replicas count",
            lambda: primary.info("replication")["min_slaves_good_slaves"] == str(len(replicas)),
        )
        for replica in replicas:
            replica.wait_until_synced()
        self._end_quiet_time(primary)

    def stop(self):
        super().stop()
        for proxy in self.proxies:
            proxy.stop()


class ReplicasWithBoth(Announced):
    def connect_all(self):
        lines = [f"replica-announce-ip {self.host}"]
        for _ in range(3):
            server, _, port = self.publish(self._start_protected, *lines, needs_replicas=True)
            server.call("CONFIG", "SET", "replica-announce-port", port)
            if self.servers:
                server.call("REPLICAOF", *self.public[self.servers[0]].split(":"))
            self.servers.append(server)
        self.await_replicas()


class SentinelsWithBoth(ReplicasWithBoth):
    def connect_all(self):
        super().connect_all()
        names = ["resolve-hostnames yes", "announce-hostnames yes", f"announce-ip {self.host}"]
        sentinels = []
        for _ in range(3):
            lines = [f"sentinel {line}" for line in names]
            sentinel, _, port = self.publish(self._start, *lines, modules=[])
            sentinel.call("SENTINEL", "CONFIG", "SET", "announce-port", port)
            sentinel.call(
                "SENTINEL", "MONITOR", "main", *self.public[self.servers[0]].split(":"), 2
            )
            sentinels.append(sentinel)
        wait_until(
            "the Sentinels know everybody",
            lambda: all(
                "slaves=2,sentinels=3" in it.info("sentinel")["master0"] for it in sentinels
            ),
        )


class ClusterWithBoth(Announced):
    """Only the cluster announces the public addresses, as its clients need no more."""

    def add_node(self, needs_replicas):
        lines = [*flavours.cluster_lines(self.flavour), "cluster-allow-replica-migration no"]
        lines += ["cluster-node-timeout 30000"]
        if self.has_names:
            lines += ["tls-cluster yes", "cluster-announce-hostname localhost"]
            lines += ["cluster-preferred-endpoint-type hostname"]
        lines += [f"replica-announce-ip {NOWHERE}"] * self.is_mapped
        node, inner, port = self.publish(
            self._start_protected, *lines, needs_replicas=needs_replicas
        )
        bus = inner + 10000
        if self.is_mapped:
            setting = "cluster-announce-tls-port" if self.has_names else "cluster-announce-port"
            node.call("CONFIG", "SET", setting, port, "cluster-announce-bus-port", bus)
        node.call("CLUSTER", "SET-CONFIG-EPOCH", len(self.processes))
        for other in self.processes[:-1]:
            other.call("CLUSTER", "MEET", "127.0.0.1", port, bus)
        return node

    def connect_all(self):
        primary, *replicas = self.servers = [self.add_node(True) for _ in range(3)]
        primary.call("CLUSTER", "ADDSLOTSRANGE", 2, 16383)
        for slot in range(2):
            voter = self.add_node(False)
            voter.call("CLUSTER", "ADDSLOTS", slot)
            self._end_quiet_time(voter)
        name = node_id(primary)

        def all_list(times):
            return all(
                b"cluster_state:ok" in node.call("CLUSTER", "INFO")
                and node.call("CLUSTER", "NODES").decode().count(name) == times
                for node in self.processes
            )

        wait_until("the nodes have met", lambda: all_list(1))
        for replica in replicas:
            replica.call("CLUSTER", "REPLICATE", name)
        wait_until("the nodes know the replicas", lambda: all_list(3))
        if self.has_names:
            # A node lists another by its address until that one has sent its hostname.
            wait_until(
                "the nodes know the hostnames",
                lambda: all(
                    node.call("CLUSTER", "NODES").count(b",localhost") == len(self.processes)
                    for node in self.processes
                ),
            )
        self.await_replicas()


class ClusterWithNames(ClusterWithBoth):
    is_mapped = False


class ClusterWithMappedPorts(ClusterWithBoth):
    has_names = False


class QuorumWithBoth(Announced):
    def connect_all(self):
        modules = [self.module, self.module.with_name(self.module.name.replace("lock", "quorum"))]
        lines = [*DURABLE, "quorum.tls yes", f"quorum.tls-ca-cert-file {self.authority}"]
        lines += ["quorum.node-timeout 3000"]
        self.servers = [self.publish(self._start, *lines, modules=modules)[0] for _ in range(3)]
        for node in self.servers:
            node.call("CONFIG", "SET", "quorum.nodes", ",".join(self.public.values()))
            node.call("CONFIG", "REWRITE")
            self._end_quiet_time(node)


def examine(options, site, process):
    """The doctor's report, which has each process once, at its public address."""
    status, output = site.run(options, process, "doctor", "--json")
    assert status in (0, 1), output
    report = json.loads(output)
    assert sorted(node["node"] for node in report["nodes"]) == sorted(site.public.values()), output
    return report


def await_approval(options, site, process):
    """A stall of the machine can look like a quiet time, or like clocks that differ."""
    reports = []

    def is_approved():
        reports.append(examine(options, site, process))
        return reports[-1]["healthy"] and reports[-1]["crash"]["two_holders"] is False

    try:
        wait_until("a clean bill", is_approved, interval=0.2)
    except TimeoutError:
        print(json.dumps(reports[-1], indent=1))
        raise


def with_replicas(options, flavour, layout):
    with deployed(layout, flavour) as site:
        old, new, other = site.servers
        for process in (old, other, site.processes[-1]):
            await_approval(options, site, process)
        choice = [] if layout is SentinelsWithBoth else ["--to", site.public[new]]
        status, output = site.run(options, old, "failover", *choice)
        assert status == 0, output
        (new,) = filter(is_primary, site.servers)
        assert f"{site.public[new]} is the primary" in output, output
        assert "WARNING" not in output, output
        if not isinstance(site, ClusterWithBoth):
            return
        # Redis 7.0 omits a replica from CLUSTER SHARDS until it has heard whom that follows now.
        name = node_id(new)
        wait_until(
            "the nodes know the new roles",
            lambda: all(
                node.call("CLUSTER", "NODES").decode().count(name) == len(site.servers)
                for node in site.servers
            ),
        )
        await_approval(options, site, old)

        # Its primary still lists it. It is neither a second node, nor a reason for more replicas.
        other.freeze()
        report = examine(options, site, new)
        failed = [node["node"] for node in report["nodes"] if node["error"] or node["problems"]]
        assert failed == [site.public[other]], report


def quorum(options, flavour):
    with deployed(QuorumWithBoth, flavour) as site:
        await_approval(options, site, site.servers[0])


def inside_a_cluster(options, flavour):
    """`failover` accepts the addresses of replication, and works where only those reply."""
    with deployed(Sharded, flavour, is_secured=True) as cluster:
        old, new, _ = cluster.servers

        def announce(host):
            for node in cluster.processes:
                node.call("CONFIG", "SET", "cluster-announce-hostname", host)
                node.call("CONFIG", "SET", "cluster-preferred-endpoint-type", "hostname")
            wait_until(
                "the nodes know the names",
                lambda: (
                    old.call("CLUSTER", "NODES").decode().count(f",{host}")
                    == len(cluster.processes)
                ),
            )

        announce("localhost")
        status, output = redis_lock(
            options, cluster, old, "failover", "--dry-run", "--to", str(new)
        )
        assert (status, "WARNING" in output) == (0, False), output
        assert f"localhost:{new.port} can take over from {old}" in output, output

        announce(NOWHERE)
        with deployed(Single, flavour, is_secured=True) as elsewhere:
            with contextlib.closing(elsewhere.servers[0].connect()) as stranger:
                stranger.call(f"CONFIG SET bind {NOWHERE}")
                stranger.call(f"CONFIG SET port {old.port}")
            status, output = redis_lock(options, cluster, old, "failover", "--dry-run")
            assert (status, "which is another server" in output) == (0, True), output

        status, output = redis_lock(options, cluster, old, "failover", "--to", str(new))
        assert status == 0, output
        assert is_primary(new)
