"""Measures locks over several servers. main.rs describes the parts that are written in Rust."""

import contextlib
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

import cargo
from clients import libraries
from clients.measure import url
from scale import SMOKE
from server.measure import taken
from testkit import SocketServer, temporary

NODES = 5
# The longest lease that the programs in benches/clients request.
LEASE_MS = 10_000


@contextlib.contextmanager
def voting_nodes(flavour: str, module: Path) -> Iterator[list[SocketServer]]:
    modules = [module, module.with_name(module.name.replace("redis_lock", "redis_quorum"))]
    with contextlib.ExitStack() as stack:
        nodes = [
            stack.enter_context(temporary(SocketServer, flavour=flavour, modules=modules))
            for _ in range(NODES)
        ]
        addresses = ",".join(f"127.0.0.1:{node.port}" for node in nodes)
        for node in nodes:
            node.call("CONFIG", "SET", "lock.quorum-max-ttl", LEASE_MS, "quorum.nodes", addresses)
            if SMOKE:
                # A loaded machine must not look like a failed node.
                node.call("CONFIG", "SET", "quorum.node-timeout", LEASE_MS)
            # A new node has no votes that it could have forgotten.
            node.call("LOCK.QUIET", "END")
        yield nodes


def beside_libraries(flavour: str, modules: list[Path]) -> object:
    """The coordinator and the Redlock libraries, on the same nodes."""
    libraries.install()
    with voting_nodes(flavour, modules[0]) as nodes, contextlib.ExitStack() as stack:
        port = nodes[0].port
        quorum, single = ("LOCK.QACQUIRE", "LOCK.QRELEASE"), ("LOCK.ACQUIRE", "LOCK.RELEASE")
        clients = {", ".join(quorum): libraries.Plain(port, *quorum)}
        for name, command in libraries.QUORUM_WAYS.items():
            clients[name] = stack.enter_context(libraries.opened(*command, *map(url, nodes)))
        clients[f"one server: {', '.join(single)}"] = libraries.Plain(port, *single)
        sockets = [node.socket for node in nodes]
        return taken({name: libraries.Watched(client, sockets) for name, client in clients.items()})


def coordinator(flavour: str, _modules: list[Path]) -> object:
    with tempfile.NamedTemporaryFile() as results:
        parts = ("waiting", "distance", "clocks", "stalls")
        cargo.bench("quorum", [flavour], *parts, REDIS_LOCK_RESULTS=results.name)
        return json.load(results)


def under_load(flavours: list[str]) -> None:
    cargo.bench("quorum", flavours, "pair", "many", "stopped", "kills")
