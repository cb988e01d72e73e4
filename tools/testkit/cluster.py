"""A cluster whose slots can move and whose primaries can get replicas."""

from pathlib import Path
from typing import Any

from . import flavours
from .server import Server
from .waits import wait_until

SLOTS = 16384
PRIMARIES = 3


class Cluster:
    """Three primaries that serve a third of the slots each. `settings` apply to every node."""

    def __init__(self, home: Path, *settings: object, flavour: str | None = None) -> None:
        self.home = home
        self.flavour = flavour or flavours.newest("valkey")
        as_node = flavours.cluster_options(self.flavour)
        self.settings = (*as_node, "--cluster-node-timeout", 5000, *settings)
        self.nodes: list[Server] = []
        home.mkdir()
        try:
            for number in range(PRIMARIES):
                first, end = SLOTS * number // PRIMARIES, SLOTS * (number + 1) // PRIMARIES
                self._add_node().call("CLUSTER", "ADDSLOTSRANGE", first, end - 1)
            self._wait_until_whole()
        except BaseException:
            self.stop()
            raise

    def _add_node(self) -> Server:
        node = Server(self.home / str(len(self.nodes)), *self.settings, flavour=self.flavour)
        self.nodes.append(node)
        for other in self.nodes[:-1]:
            node.call("CLUSTER", "MEET", "127.0.0.1", other.port)
        return node

    def _wait_until_whole(self) -> None:
        wait_until("each node knows the cluster", lambda: all(map(self._is_whole, self.nodes)))

    def _is_whole(self, node: Server) -> bool:
        state = node.call("CLUSTER", "INFO").decode().split()
        return (
            "cluster_state:ok" in state
            and f"cluster_slots_ok:{SLOTS}" in state
            and f"cluster_known_nodes:{len(self.nodes)}" in state
            and b"handshake" not in node.call("CLUSTER", "NODES")
        )

    def _running(self) -> list[Server]:
        return [node for node in self.nodes if node.process.poll() is None]

    def add_replica(self, primary: Server) -> Server:
        """Adds a replica, and waits until it is in sync and every node knows its role."""
        replica = self._add_node()
        self._wait_until_whole()
        primary_id, replica_id = node_id(primary), node_id(replica).encode()
        replica.call("CLUSTER", "REPLICATE", primary_id)
        replica.wait_until_synced()

        def knows_replica(node: Server) -> bool:
            return any(replica_id in line for line in node.call("CLUSTER", "REPLICAS", primary_id))

        wait_until("each node knows the replica", lambda: all(map(knows_replica, self.nodes)))
        return replica

    def address(self) -> dict[str, Any]:
        return {**self.nodes[0].address(), "kind": "cluster"}

    def owner_of(self, key: str) -> Server:
        """The running node that claims the slot of a key."""
        for node in self._running():
            slot = node.call("CLUSTER", "KEYSLOT", key)
            lines = node.call("CLUSTER", "NODES").decode().splitlines()
            own = next(line for line in lines if "myself" in line)
            ranges = [field.split("-") for field in own.split()[8:] if not field.startswith("[")]
            if any(int(bounds[0]) <= slot <= int(bounds[-1]) for bounds in ranges):
                return node
        raise LookupError(f"no node serves {key}")

    def move(self, key: str) -> None:
        """Moves the slot of a key to another primary, as `redis-cli --cluster reshard` does."""
        source = self.owner_of(key)
        slot = source.call("CLUSTER", "KEYSLOT", key)
        primaries = [node for node in self._running() if node.call("ROLE")[0] == b"master"]
        target, *others = (node for node in primaries if node is not source)
        target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", node_id(source))
        source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", node_id(target))
        while names := source.call("CLUSTER", "GETKEYSINSLOT", slot, 1000):
            for name in names:
                source.call("MIGRATE", "127.0.0.1", target.port, name.decode(), 0, 60000)
        for node in (target, source, *others):
            node.call("CLUSTER", "SETSLOT", slot, "NODE", node_id(target))

    def stop(self) -> None:
        for node in self.nodes:
            node.stop()


def node_id(node: Server) -> str:
    return str(node.call("CLUSTER", "MYID"), "ascii")
