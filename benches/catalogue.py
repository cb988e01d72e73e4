"""Every benchmark, by the name that run.py takes."""

from collections.abc import Callable
from pathlib import Path

import cargo
from clients import cpu_per_lock
from clients import measure as clients
from quorum import measure as quorum
from server import count_instructions, joining, stalls
from server import measure as server

# The parts of the page. Each takes a server and the paths of the module and the floor, and
# returns its figures.
PARTS: dict[str, Callable[[str, list[Path]], object]] = {
    "commands": server.measured_commands,
    "uncontended": server.measured_uncontended,
    "libraries": clients.uncontended,
    "contention": clients.contended,
    "quorum": quorum.beside_libraries,
    "coordinator": quorum.coordinator,
    "memory": server.measured_memory,
    "handover": server.measured_handover,
    "rivals": server.measured_rivals,
    "expiry": server.measured_expiry,
    "others": server.measured_others,
    "instructions": server.measured_instructions,
    "stores": clients.beside_stores,
}
# These parts compare clients, for which one server is enough.
ON_FIRST_SERVER = ("libraries", "contention")

# Benchmarks that print their figures. Each takes the servers, and whether to record a baseline.
STANDALONE: dict[str, Callable[[list[str], bool], None]] = {
    "instruction-counts": lambda _, update: count_instructions.main(update),
    "stalls": stalls.main,
    "joining": lambda servers, _: joining.main(servers),
    "sharing": lambda servers, _: clients.sharing(servers),
    "cpu-per-lock": lambda servers, _: cpu_per_lock.main(servers[0]),
    "quorum-load": lambda servers, _: quorum.under_load(servers),
    "soak": lambda servers, _: cargo.bench("soak", servers, "operations"),
    "watchdog": lambda servers, _: cargo.bench("soak", servers, "watchdog"),
}
