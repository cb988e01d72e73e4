"""Every benchmark, by the name that run.py takes."""

from collections.abc import Callable

import cargo
from clients import conformance
from clients import measure as clients
from quorum import distant, shipped
from quorum import measure as quorum
from server import bus, count_instructions, failover, free_lock, handover, latency, memory, stalls
from testkit import MODULE

# The parts of the pages return their figures. These take the first server and a language.
BY_LANGUAGE: dict[str, Callable[[str, str], object]] = {
    "free": clients.free,
    "contention": clients.contention,
    "killed": clients.killed,
}
BY_SERVER: dict[str, Callable[[str], object]] = {
    "latency": latency.measure,
    "cost": free_lock.measure,
    "bus": bus.measure,
    "memory": memory.measure,
    "handover": handover.by_queue_length,
    "expiry": handover.after_expiry,
    "quorum": quorum.beside_redlock,
    "distant-quorum": distant.measure,
    "shipped-quorum": shipped.measure,
    "stores": clients.beside_stores,
    "others": lambda _: count_instructions.measure_others(MODULE),
}

# Benchmarks that print their figures. Each takes the servers, and whether to record a baseline.
STANDALONE: dict[str, Callable[[list[str], bool], None]] = {
    "instruction-counts": lambda _, update: count_instructions.main(update),
    "stalls": stalls.main,
    "failover": lambda servers, _: failover.main(servers),
    "cpu-per-lock": lambda servers, _: cpu_per_lock(servers[0]),
    "soak": lambda servers, _: cargo.bench("soak", servers),
}


def cpu_per_lock(server: str) -> None:
    conformance.run("cpu_per_lock", server)


def servers_of(part: str, chosen: list[str]) -> list[str]:
    if part == "others":
        return [count_instructions.flavour()]
    # These compare clients, for which one server is enough.
    compares_clients = part in ("quorum", "distant-quorum", "shipped-quorum", "stores")
    return chosen[:1] if compares_clients else chosen
