"""Independent nodes, and coordinators that are no nodes."""

from testkit import MODULE, wait_until
from testkit.server import fields_of

COORDINATOR = MODULE.with_name("libredis_quorum.so")
MAX_TTL_MS = 600_000

# A node that waits for a core on a loaded machine is not taken for dead.
PATIENT = ("--quorum.node-timeout", 1500)


class Quorum:
    """Drivers connect to `entries`: the coordinators, or proxies that a scenario puts there."""

    def __init__(self, trial, nodes=3, settings=PATIENT):
        self.nodes = [trial.server("--lock.quorum-max-ttl", MAX_TTL_MS) for _ in range(nodes)]
        for node in self.nodes:
            node.call("LOCK.QUIET", "END")
        addresses = ",".join(f"127.0.0.1:{node.port}" for node in self.nodes)
        self.coordinators = [
            trial.server("--quorum.nodes", addresses, *settings, modules=[COORDINATOR])
            for _ in range(2)
        ]
        self.first, self.second = self.coordinators
        self.entries = list(self.coordinators)
        wait_until("the coordinators reach all nodes", self._is_connected)

    def _is_connected(self):
        surveys = [fields_of(each.call("LOCK.QINFO", "k")) for each in self.coordinators]
        return all(survey["reachable"] == len(self.nodes) for survey in surveys)

    def address(self):
        ports = [entry.port for entry in self.entries]
        return {**self.entries[0].address(), "kind": "quorum", "ports": ports}

    def lock(self, key):
        return fields_of(self.second.call("LOCK.QINFO", key))

    def occupy(self, key):
        assert self.second.call("LOCK.QACQUIRE", key, "runner", MAX_TTL_MS, "BLOCK", 0)

    def vacate(self, key):
        assert self.second.call("LOCK.QRELEASE", key, "runner") == 1

    def has_waiter(self):
        return any(map(blocked, self.coordinators))

    def move_nodes_away(self, trial):
        """Returns the proxies through which the first coordinator reaches the nodes from now on."""
        links = [trial.proxy(node) for node in self.nodes]
        addresses = ",".join(f"127.0.0.1:{link.port}" for link in links)
        self.first.call("CONFIG", "SET", "quorum.nodes", addresses)
        wait_until("the coordinators reach all nodes", self._is_connected)
        return links

    def wait_until_empty(self):
        wait_until("no lock is left", lambda: not any(n.call("DBSIZE") for n in self.nodes))


def blocked(coordinator):
    """How many connections wait in a LOCK.QACQUIRE."""
    clients = coordinator.call("CLIENT", "LIST").decode().lower().splitlines()
    return sum("flags=b" in line and "cmd=lock.qacquire" in line for line in clients)
