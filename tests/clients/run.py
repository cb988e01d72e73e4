"""Runs the programs of the catalogue, each against real servers.

usage: python3 tests/clients/run.py [--long | --build | --no-build] [NAME...]

Each client is run in every version of the protocol that it speaks, and with its cluster client if
it has one, on a Redis and on a Valkey of .servers. Names select clients. What they need is put
under target/clients, in the versions that the lock file of the client names. REDIS_LOCK_MODULE
names the module; the default is the release build. Without --long, Valkey runs only the programs that
have a cluster client. --build only prepares the programs, for a later run with --no-build.
"""

import concurrent.futures
import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile

from catalogue import CLIENTS

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tools"))
from testkit import Cluster, Server, flavours  # noqa: E402

FLAVOURS = (flavours.newest("redis"), flavours.newest("valkey"))

# How long anything may take: far more than it does.
PATIENCE_S = 300
# A build may get only the time that other work leaves idle.
BUILD_PATIENCE_S = 1800

# How many programs run at the same time. Each spends most of its time waiting.
AT_ONCE = 4


def run(command, folder, timeout=PATIENCE_S, **environment):
    """Runs a command, and returns whether it succeeded and what it printed."""
    try:
        done = subprocess.run(
            command,
            cwd=folder,
            env={**os.environ, **environment},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=timeout,
        )
    except subprocess.TimeoutExpired as late:
        return False, (late.stdout or b"").decode(errors="replace") + "it did not end"
    return done.returncode == 0, done.stdout.decode(errors="replace")


def prepare(clients):
    """Installs and builds what the clients need, each thing once."""
    steps = {}
    for client in clients:
        for step in client.preparation:
            steps[step] = client.folder
    for step, folder in steps.items():
        print(f"# {' '.join(step)}", flush=True)
        succeeded, output = run(step, ROOT / folder, BUILD_PATIENCE_S)
        if not succeeded:
            sys.exit(output)


def modes_of(client):
    """The ways to run a client: what is printed about it, and its environment."""
    for protocol in client.protocols:
        yield f"RESP{protocol}", {"REDIS_PROTOCOL": str(protocol)}
    if client.has_cluster:
        protocol = str(client.protocols[-1])
        yield "cluster", {"REDIS_PROTOCOL": protocol, "REDIS_CLUSTER": "yes"}


def run_client(client, server, cluster_entry):
    """Runs one client in all its modes, one after the other, and returns what went wrong."""
    failures = []
    for mode, environment in modes_of(client):
        entry = cluster_entry if "REDIS_CLUSTER" in environment else server
        succeeded, output = run(
            client.command, ROOT / client.folder, REDIS_PORT=str(entry.port), **environment
        )
        print(f"{'ok' if succeeded else 'FAILED':7}{client.name}, {mode}", flush=True)
        if not succeeded:
            failures.append(f"{client.name}, {mode}:\n{output}")
    return failures


def run_flavour(flavour, clients):
    print(f"# {flavour}", flush=True)
    with contextlib.ExitStack() as stack:
        home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = Server(home / "single", flavour=flavour)
        stack.callback(server.stop)
        cluster = Cluster(home / "cluster", flavour=flavour)
        stack.callback(cluster.stop)
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(AT_ONCE))
        runs = [pool.submit(run_client, client, server, cluster.nodes[0]) for client in clients]
        failures = [failure for each in runs for failure in each.result()]
        if server.process.poll() is not None:
            return [*failures, f"{flavour}: the server ended:\n{server.log()}"]
        if left := server.call("KEYS", "*"):
            failures.append(f"{flavour}: keys that were left behind: {left}")
        return failures


def main():
    names = [name for name in sys.argv[1:] if name not in ("--long", "--build", "--no-build")]
    clients = [client for client in CLIENTS if not names or client.name in names]
    unknown = set(names) - {client.name for client in CLIENTS}
    if unknown:
        sys.exit(f"there is no {', '.join(unknown)}; there are {[c.name for c in CLIENTS]}")
    (ROOT / "target/clients").mkdir(parents=True, exist_ok=True)
    if "--no-build" not in sys.argv:
        prepare(clients)
    if "--build" in sys.argv:
        return
    redis, valkey = FLAVOURS
    again = [client for client in clients if client.has_cluster or "--long" in sys.argv]
    failures = run_flavour(redis, clients) + run_flavour(valkey, again)
    if failures:
        sys.exit("\n\n".join(failures))
    print(f"{len(clients)} clients: ok")


main()
