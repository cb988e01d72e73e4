"""A free lock over several servers. main.rs has the benchmarks that are written in Rust."""

from clients.languages import OURS
from clients.measure import FREE, Stage
from clients.race import Entrant, race
from scale import SMOKE
from testkit import MODULE

NODES = 5
# The lease that benches/clients/node/node.mjs requests.
LEASE_MS = 30_000


def beside_redlock(flavour: str) -> object:
    """The coordinator and the library redlock on the same nodes, both through ioredis."""
    modules = [MODULE, MODULE.with_name(MODULE.name.replace("redis_lock", "redis_quorum"))]
    with Stage(flavour) as stage:
        nodes = [stage.server(modules=modules) for _ in range(NODES)]
        ports = [node.port for node in nodes]
        addresses = ",".join(f"127.0.0.1:{port}" for port in ports)
        for node in nodes:
            node.call("CONFIG", "SET", "lock.quorum-max-ttl", LEASE_MS, "quorum.nodes", addresses)
            if SMOKE:
                # A loaded machine must not look like a failed node.
                node.call("CONFIG", "SET", "quorum.node-timeout", 10_000)
            # A new node has no votes that it could have forgotten.
            node.call("LOCK.QUIET", "END")
        pool = stage.pool("Node.js", 1)
        entrants = {
            f"{OURS}, `LOCK.QACQUIRE`": Entrant(pool, "LOCK.QACQUIRE", ports[:1], nodes),
            "redlock": Entrant(pool, "redlock", ports, nodes),
            f"{OURS}, one server": Entrant(pool, OURS, ports[:1], nodes[:1]),
        }
        return race(FREE, entrants)
