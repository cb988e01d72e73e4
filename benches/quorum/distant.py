"""The packages and the library redlock over three nodes that are 20 ms away each way."""

import dataclasses
from typing import Any

from clients.languages import OURS, QUORUM, SETUPS
from clients.measure import Stage
from clients.race import CONNECT_S, Entrant, Workload, race
from clients.workers import delayed, now
from quorum.measure import COORDINATOR
from scale import SMOKE, sized
from testkit import wait_until

NODES, DELAY_US = 3, 20_000
# Round trips decide these rates, so one round is enough. Its first slice opens the connections.
ONE = Workload(1, 1, DELAY_US, 0, rounds=1, seconds=0.5, slices=3, is_free=True, warm_up_share=0.25)
MANY = dataclasses.replace(ONE, clients_each=64, seconds=1)
# Three times the `ttl` that the workers ask for.
HELD = dataclasses.replace(ONE, clients_each=1000, hold_us=sized(18_000_000, 0))
# The packages hold their locks in so many groups, which saves time and leaves CPU time to spare.
GROUPS = 3
# What every package has to reach: 64 callers against one, and one caller against redlock.
MANY_OVER_ONE, ONE_OVER_REDLOCK = 25, 0.95


def missed(figures: dict[str, Any], redlock: float) -> list[str]:
    """The targets that a package has missed."""
    reached = {
        "no lock lost": figures["lost"] == 0,
        "many callers": figures["many"] >= MANY_OVER_ONE * figures["one"],
        "one caller": figures["one"] >= ONE_OVER_REDLOCK * redlock,
    }
    return [target for target, is_reached in reached.items() if not is_reached]


def lost_locks(entrants: dict[str, Entrant]) -> dict[str, int]:
    """Each client acquires one lock and holds it. One that fails or never finishes counts."""
    lost = {}
    for group in range(GROUPS):
        deadlines = {
            name: entrants[name].start(HELD, HELD.keys(), now(), HELD.hold_us / 1e6 + CONNECT_S)
            for name in list(entrants)[group::GROUPS]
        }
        for name, deadline in deadlines.items():
            report = entrants[name].pool.workers[0].receive(deadline)
            lost[name] = max(report["failures"], sum(len(own) < 3 for own in report["times"]))
    return lost


def rate(load: Workload, name: str, entrant: Entrant) -> float:
    found = race(load, {name: entrant})[name]
    if "failed" in found:
        raise RuntimeError(f"{name} failed: {found['failed']}")
    return float(found["rate"][0])


def measure(flavour: str) -> object:
    with Stage(flavour) as stage:
        ports = []
        for _ in range(NODES):
            node = stage.server()
            node.call("LOCK.QUIET", "END")
            ports.append(stage.enter_context(delayed(node.port, DELAY_US)))
        settings: list[object] = ["--quorum.nodes", ",".join(f"127.0.0.1:{p}" for p in ports)]
        if SMOKE:
            # A loaded machine must not look like a failed node.
            settings += ["--quorum.node-timeout", 10_000]
        coordinator = stage.server(*settings, modules=[COORDINATOR])
        wait_until(
            "all nodes vote",
            lambda: int(coordinator.info("quorum")["quorum_voting_nodes"]) == NODES,
        )
        ours = {
            f"{OURS}, {title}": Entrant(
                stage.pool(setup.language, 1), QUORUM + setup.suffix, [coordinator.port]
            )
            for title, setup in SETUPS.items()
        }
        entrants = {**ours, "redlock": Entrant(stage.pool("Node.js", 1), "redlock", ports)}
        found: dict[str, dict[str, Any]] = {
            name: {"many": rate(MANY, name, entrant), "one": rate(ONE, name, entrant)}
            for name, entrant in entrants.items()
        }
        for name, lost in lost_locks(ours).items():
            found[name]["lost"] = lost
            if not SMOKE and (targets := missed(found[name], found["redlock"]["one"])):
                found[name]["failed"] = ", ".join(targets)
    return found
