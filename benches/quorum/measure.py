"""A free lock over several servers."""

from clients.languages import OURS, QUORUM
from clients.measure import FREE, FREE_MANY, Stage
from clients.race import Entrant, race
from scale import SMOKE
from testkit import MODULE

NODES = 5
COORDINATOR = MODULE.with_name(MODULE.name.replace("redis_lock", "redis_quorum"))


def beside_redlock(flavour: str) -> object:
    """Our package for Node.js and the library redlock on the same nodes, both through ioredis."""
    with Stage(flavour) as stage:
        nodes = [stage.server(modules=[MODULE, COORDINATOR]) for _ in range(NODES)]
        ports = [node.port for node in nodes]
        for node in nodes:
            node.call("CONFIG", "SET", "quorum.nodes", ",".join(f"127.0.0.1:{p}" for p in ports))
            if SMOKE:
                # A loaded machine must not look like a failed node.
                node.call("CONFIG", "SET", "quorum.node-timeout", 10_000)
            # A new node has no votes that it could have forgotten.
            node.call("LOCK.QUIET", "END")
        pool = stage.pool("Node.js", 1)
        entrants = {
            OURS: Entrant(pool, QUORUM, ports[:1], nodes),
            "redlock": Entrant(pool, "redlock", ports, nodes),
        }
        return {
            f"{name}, {callers}": figures
            for callers, load in (("64 callers", FREE_MANY), ("one caller", FREE))
            for name, figures in race(load, entrants).items()
        }
