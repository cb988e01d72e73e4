"""The needs that a test can declare, and which of them a server or a mode cannot meet."""

import os
import sys
from functools import cache

from .servers import has_tls, is_at_least, program_of, refuses_module

# The variable that turns each mode on, and the needs of a test that the mode cannot meet.
MODES = {
    "cluster": ("REDIS_LOCK_CLUSTER", {"databases", "cross_slot", "replicaof", "own_config"}),
    "tls": ("REDIS_LOCK_TLS", {"plaintext", "own_config"}),
    "io-threads": ("REDIS_LOCK_IO_THREADS", {"exact_memory", "own_config"}),
    "neighbour": ("REDIS_LOCK_NEIGHBOUR", {"own_config"}),
    "replicas": ("REDIS_LOCK_REPLICAS", set()),
    "valgrind": ("REDIS_LOCK_VALGRIND", set()),
}
# The needs that depend on the version, with the first release of each product that meets them.
FEATURES = {
    "atomic_migration": ("redis-8.4", "valkey-9.0"),
    # A module may block the client in a keyspace event.
    "blocking_events": ("valkey-8.1.1",),
    "coordinated_failover": ("valkey-9.0",),
    "dual_channel": ("valkey-8.0",),
    # CLUSTER SHARDS never returns while two nodes are listed as each other's replica.
    "endless_shards": ("redis-7.2",),
    # Valkey votes for a manual failover at any time.
    "failover_vote_limit": ("redis-7.0",),
    # Valkey loads modules in a way that bypasses LD_PRELOAD.
    "fake_resolver": ("redis-7.0",),
    "filter_client_id": ("redis-7.2", "valkey-7.2"),
    "migrateslots": ("valkey-9.0",),
    "preload_file": ("redis-8.10",),
    # CONFIG SET can change io-threads.
    "runtime_io_threads": ("valkey-9.0",),
    "vector_sets": ("redis-8.0",),
}
# The needs that newer versions no longer meet, with the first such release of each product.
FORMER_FEATURES = {
    # A node starts from a nodes.conf that lists two nodes as each other's replica. Redis 8.12 can
    # hang there, but also ignores the stale message that makes older versions save such a file.
    "saved_cycle": ("redis-8.12",),
}
NEEDS = {need for _, unmet in MODES.values() for need in unmet}
NEEDS |= {"tls", "debug_build", "last_release", "no_indexer", "unsupported_server"}
NEEDS |= {*FEATURES, *FORMER_FEATURES}


def active_modes(named: list[str]) -> frozenset[str]:
    """The modes that are named, and those that the environment turns on."""
    return frozenset(mode for mode in MODES if mode in named or MODES[mode][0] in os.environ)


@cache
def unmet_needs(server: str | None, modes: frozenset[str]) -> set[str]:
    """The needs that these modes and this server cannot meet."""
    unmet = {need for mode in modes for need in MODES[mode][1]}
    if "REDIS_LOCK_LAST_RELEASE" not in os.environ:
        unmet.add("last_release")
    if server:
        program = program_of(server)
        unmet |= {need for need, since in FEATURES.items() if not is_at_least(program, since)}
        unmet |= {need for need, since in FORMER_FEATURES.items() if is_at_least(program, since)}
        if "neighbour" in modes and "blocking_events" not in unmet:
            unmet.add("no_indexer")
        if not has_tls(server):
            unmet.add("tls")
        if not refuses_module(program):
            unmet.add("unsupported_server")
    return unmet


def needs_of(test: str) -> set[str]:
    """Reads `file::test::needs::databases::plaintext::server`."""
    needs = set(test.partition("::needs::")[2].split("::")[:-1])
    if needs - NEEDS:
        sys.exit(f"{test}: unknown need (known: {', '.join(sorted(NEEDS))})")
    return needs
