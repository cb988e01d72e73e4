"""The packages and the library redlock over three nodes that are 20 ms away each way."""

import json
import statistics
import subprocess

from clients import conformance
from clients.languages import OURS
from clients.measure import Stage
from clients.race import Entrant, Workload, race
from clients.workers import delayed
from scale import SMOKE
from testkit import MODULE, wait_until

NODES = 3
ONE_CALLER = Workload(1, 1, delay_us=20_000, hold_us=0, rounds=1, seconds=8, lead_in_s=0.2)
# What every package has to reach: 64 callers against one, and one caller against redlock.
MANY_OVER_ONE, ONE_OVER_REDLOCK = 25, 0.95


def missed(figures: dict[str, float], redlock: float) -> list[str]:
    """The targets that a package has missed."""
    reached = {
        "no lock lost": figures["lost"] == 0,
        "many callers": figures["many"] >= MANY_OVER_ONE * figures["one"],
        "one caller": figures["one"] >= ONE_OVER_REDLOCK * redlock,
    }
    return [target for target, is_reached in reached.items() if not is_reached]


def measure(flavour: str) -> object:
    with Stage(flavour) as stage:
        ports = []
        for _ in range(NODES):
            node = stage.server()
            node.call("LOCK.QUIET", "END")
            ports.append(stage.enter_context(delayed(node.port, ONE_CALLER.delay_us)))
        settings: list[object] = ["--quorum.nodes", ",".join(f"127.0.0.1:{p}" for p in ports)]
        if SMOKE:
            # A loaded machine must not look like a failed node.
            settings += ["--quorum.node-timeout", 10_000]
        module = MODULE.with_name(MODULE.name.replace("redis_lock", "redis_quorum"))
        coordinator = stage.server(*settings, modules=[module])
        wait_until(
            "all nodes vote",
            lambda: int(coordinator.info("quorum")["quorum_voting_nodes"]) == NODES,
        )
        packages = json.loads(conformance.run("over_quorum", coordinator.port, subprocess.PIPE))
        rival = Entrant(stage.pool("Node.js", 1), "redlock", ports)
        redlock = statistics.median(race(ONE_CALLER, {"redlock": rival})["redlock"]["rate"])
    for figures in packages.values():
        if not SMOKE and (targets := missed(figures, redlock)):
            figures["failed"] = ", ".join(targets)
    named = {f"{OURS}, {name}": figures for name, figures in packages.items()}
    return {"redlock": redlock, "packages": named}
