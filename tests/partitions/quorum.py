"""A quorum as in docs/operate/quorum-operations.md: names, TLS, a user, separate coordinators."""

import signal
import subprocess
import threading
import time

from hosted import DURABLE, PASSWORD, PORT, Hosted
from network import Network
from replicated import starting_at
from stage import names

from testkit import MODULE, wait_until

COORDINATOR = MODULE.with_name(MODULE.name.replace("redis_lock", "redis_quorum"))
RIGHTS = ["~*", "+lock.node", "+lock.info", "+subscribe", "&lock.quorum:*"]
DOMAIN = "nodes.test"
# Twice the node timeout of the histories.
SLOW_SYNC_S = 0.6
SLOW_GRANTS = 4


class Quorum:
    """`nodes` maps each name in `quorum.nodes` to its server. `delay` is seconds each way."""

    def __init__(self, home, ttl_ms, is_durable, size, delay=0, node_timeout_ms=None):
        self.home = home
        self.ttl_ms = ttl_ms
        self.longest_fault_s = ttl_ms / 1000 + 3
        self.clients = [f"client{site}" for site in range(3)]
        self._spare_hosts = [f"node{number}" for number in range(size + 3)]
        self.network = Network(
            [*self._spare_hosts, *self.clients], dict.fromkeys(self._spare_hosts, delay)
        )
        self.certificates = Certificates(home / "tls")
        self.password = "first"
        self._node_options = {
            "port": 0,
            "tls-port": PORT,
            "lock.quorum-max-ttl": ttl_ms,
            **self.certificates.options,
            **(DURABLE if is_durable else {}),
        }
        self.nodes = {}
        for _ in range(size):
            self.nodes.update([self.start_named_node()])
        options = {
            "quorum.nodes": self._list(),
            "quorum.user": "coordinator",
            "quorum.password": self.password,
            "quorum.tls": "yes",
            **{f"quorum.{name}": path for name, path in self.certificates.options.items()},
            **({"quorum.node-timeout": node_timeout_ms} if node_timeout_ms else {}),
        }
        self.coordinators = [
            Hosted(self.network, host, home / f"{host}-coordinator", options, [COORDINATOR])
            for host in self.clients
        ]
        for node in self.servers:
            node.call("LOCK.QUIET", "END")
        self.wait_until_reached()
        started = time.monotonic()
        self.coordinators[0].call("LOCK.QINFO", "any")
        assert time.monotonic() - started >= 2 * delay, "the nodes are not at a distance"

    @property
    def servers(self):
        return list(self.nodes.values())

    @property
    def processes(self):
        return [*self.servers, *self.coordinators]

    def leader(self):
        """No node leads, so any one will do."""
        return self.servers[0]

    def connection(self, site):
        return "quorum", starting_at(site, self.coordinators), self.coordinators[site].ip

    def user(self):
        """The coordinators' user, as the words of a node's setting."""
        return ["coordinator", "on", f">{self.password}", *RIGHTS]

    def start_node(self):
        host = self._spare_hosts.pop(0)
        options = {**self._node_options, "user": self.user()}
        return Hosted(self.network, host, self.home / host, options)

    def start_named_node(self):
        node = self.start_node()
        self.network.point(name := f"{node.host}.{DOMAIN}", node.host)
        return name, node

    def _list(self):
        return ",".join(f"{name}:{PORT}" for name in self.nodes)

    def publish_nodes(self):
        for coordinator in self.coordinators:
            coordinator.configure({"quorum.nodes": self._list()})

    def wait_until_reached(self):
        def reaches_all(coordinator):
            reply = coordinator.call("LOCK.QINFO", "any")
            return reply[reply.index(b"reachable") + 1] == len(self.nodes)

        for coordinator in self.coordinators:
            wait_until(
                f"the coordinator on {coordinator} reaches all nodes",
                lambda coordinator=coordinator: reaches_all(coordinator),
                timeout=60,
                interval=0.2,
            )


def slow_majority(stage):
    """A majority stands still again and again, as in syncs that outlast the node timeout."""
    quorum, is_over = stage.layout, threading.Event()
    slow = stage.random.sample(quorum.servers, len(quorum.servers) // 2 + 1)

    def stutter():
        while not is_over.wait(0.02):
            for node in slow:
                node.process.send_signal(signal.SIGSTOP)
            time.sleep(SLOW_SYNC_S)
            for node in slow:
                node.process.send_signal(signal.SIGCONT)

    def slow_votes():
        return sum(int(each.info("quorum")["quorum_slow_votes"]) for each in quorum.coordinators)

    before = slow_votes()
    (thread := threading.Thread(target=stutter)).start()
    stage.tell(f"slowed {names(slow)}")
    try:
        for _ in range(SLOW_GRANTS):
            stage.wait_for_grant(key="busy")
        wait_until("votes have come late", lambda: slow_votes() >= before + SLOW_GRANTS)
    finally:
        is_over.set()
        thread.join()
    stage.tell("all nodes are quick again")


class ThreeHosts:
    """Each host is a node and a coordinator, so one client loses its coordinator with a node."""

    def __init__(self, home, ttl_ms):
        self.home = home
        self.ttl_ms = ttl_ms
        self.clients = [f"client{site}" for site in range(3)]
        hosts = [f"node{site}" for site in range(3)]
        self.network = Network([*hosts, *self.clients])
        options = {
            "lock.quorum-max-ttl": ttl_ms,
            "quorum.nodes": ",".join(f"{self.network.address(host)}:{PORT}" for host in hosts),
            "quorum.password": PASSWORD,
            **DURABLE,
        }
        self.servers = [
            Hosted(self.network, host, home / host, options, [MODULE, COORDINATOR])
            for host in hosts
        ]
        for node in self.servers:
            node.call("LOCK.QUIET", "END")

    def leader(self):
        return self.servers[0]

    def wait_until_healthy(self):
        def all_vote():
            return all(it.info("quorum")["quorum_voting_nodes"] == "3" for it in self.servers)

        wait_until("all nodes vote", all_vote, interval=0.1)

    def connection(self, site):
        return "quorum", starting_at(site, self.servers), self.servers[site].ip


class Certificates:
    """An authority, and one certificate for nodes and coordinators. Files are replaced in place."""

    def __init__(self, folder):
        self._folder = folder
        self._generation = 0
        self.options = {
            "tls-ca-cert-file": folder / "trusted.crt",
            "tls-cert-file": folder / "own.crt",
            "tls-key-file": folder / "own.key",
        }
        folder.mkdir()
        self.add_authority()
        self.issue()

    def _request(self, arguments):
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        command = f"openssl req -x509 -days 2 {key} {arguments}".split()
        subprocess.run(command, cwd=self._folder, check=True, capture_output=True)

    def _trust(self, authorities):
        (self._folder / "next").write_text("".join(path.read_text() for path in authorities))
        (self._folder / "next").replace(self._folder / "trusted.crt")

    def add_authority(self):
        self._generation += 1
        name = f"authority{self._generation}"
        self._request(f"-subj /CN={name} -keyout {name}.key -out {name}.crt")
        self._trust(self._folder.glob("authority*.crt"))

    def issue(self):
        name = f"authority{self._generation}"
        self._request(
            f"-CA {name}.crt -CAkey {name}.key -subj /CN=quorum -keyout own.key -out own.crt"
            f" -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:*.{DOMAIN}"
        )

    def drop_old_authority(self):
        (self._folder / f"authority{self._generation - 1}.crt").unlink()
        self._trust(self._folder.glob("authority*.crt"))
