"""Measures the client packages beside other libraries and other stores."""

import contextlib
import subprocess
from pathlib import Path

from clients import libraries, stores
from scale import sized
from server.measure import RIVAL_ROUNDS, TAKEN, rounded, taken, turned
from testkit import Server, SocketServer, temporary

# How many clients contend for one lock.
CONTENDERS = sized([2, 100, 1000], [2])

PROGRAMS = {
    f"{language}: {name}": program
    for language, programs in libraries.WAYS.items()
    for name, program in programs.items()
}


def url(server: Server) -> str:
    """Libraries connect by TCP, because not all of them support Unix sockets."""
    return f"redis://127.0.0.1:{server.port}"


def uncontended(flavour: str, _modules: list[Path]) -> object:
    """Each library acquires and releases a free lock, on a server of its own."""
    libraries.install()
    with contextlib.ExitStack() as stack:
        ready = {}
        for name, command in PROGRAMS.items():
            server = stack.enter_context(temporary(SocketServer, flavour=flavour))
            program = stack.enter_context(libraries.opened(*command, url(server)))
            # Give JIT compilers time to work.
            program.turn(libraries.WARM_UP)
            ready[name] = libraries.Watched(program, [server.socket])
        return taken(ready, RIVAL_ROUNDS)


def contended(flavour: str, _modules: list[Path]) -> object:
    """Clients of one library contend for a lock. There is one round, because it takes seconds."""
    libraries.install()
    columns = ("rate", "passed_over", "cpu", "commands")
    found = {}
    for clients in CONTENDERS:
        for name, command in PROGRAMS.items():
            with temporary(SocketServer, flavour=flavour) as server:
                figures = libraries.race(command, server.socket, url(server), clients)
            found[f"{name}, {clients}"] = dict(zip(columns, rounded(figures), strict=True))
    return found


def beside_stores(flavour: str, _modules: list[Path]) -> object:
    """Microseconds to acquire and release, by store. The module also runs as durably as they do."""
    libraries.install()
    durable = ("--appendonly", "yes", "--appendfsync", "always")
    with contextlib.ExitStack() as stack:
        ready = {}
        for name, settings in (("the module", ()), ("the module, appendfsync always", durable)):
            server = stack.enter_context(temporary(Server, *settings, flavour=flavour))
            program = libraries.opened(*libraries.PYTHON, "module", url(server))
            ready[name] = stack.enter_context(program)
        for name, (title, _, is_installed, _) in stores.STORES.items():
            if is_installed():
                ready[title] = stack.enter_context(libraries.store(name))
            else:
                print(f"{name} is left out: scripts/install-deps --bench installs it")
        return {name: rounded(rounds) for name, rounds in turned(ready, TAKEN).items()}


def sharing(flavours: list[str]) -> None:
    """Compares workers that share a connection with a connection for each lock."""
    libraries.install_node()
    for flavour in flavours:
        with temporary(Server, flavour=flavour) as server:
            script = libraries.HOME / "node/sharing.mjs"
            subprocess.run(["node", script, str(server.port), flavour], check=True)
