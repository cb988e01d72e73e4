"""packaging/quorum.conf beside three members of etcd. Both sync every change to the same disk."""

import contextlib
import dataclasses
import json
import re
import shutil
import tempfile
from http.client import HTTPConnection
from pathlib import Path

from clients.languages import OURS, QUORUM
from clients.measure import LOOPBACK, Stage
from clients.race import Entrant, Workload, race
from clients.stores import listens
from quorum.measure import COORDINATOR
from scale import SMOKE
from server.usage import sync_ms
from testkit import MODULE, ROOT, Client, Process, flavours, free_port, info, wait_until

HOSTS = 3
# clients/python/locks.py logs in with it too.
PASSWORD = "bench"
ONE = Workload(1, 1, 0, 0, rounds=5, seconds=0.2, slices=5, is_free=True)
LOADS = {
    "one caller": ONE,
    "8 callers": dataclasses.replace(ONE, processes=8, seconds=0.5, slices=2),
    "8 callers, one lock": dataclasses.replace(LOOPBACK, rounds=5),
}
# A loaded machine must not look like a failed node.
PATIENCE = ["--quorum.node-timeout", 10_000] if SMOKE else []


def start(stage: Stage, command: list[object], home: Path, port: int) -> None:
    process = Process(command, home)
    stage.callback(process.stop)
    process.wait_until_ready(lambda: listens(port))


def operator(port: int) -> contextlib.closing[Client]:
    client = Client(port)
    client.call(f"AUTH {PASSWORD}")
    return contextlib.closing(client)


def listed(ports: list[int]) -> str:
    return ",".join(f"127.0.0.1:{port}" for port in ports)


def start_hosts(stage: Stage, folder: Path) -> list[int]:
    """Fills in the file, and changes only its paths and where it listens."""
    ports = [free_port() for _ in range(HOSTS)]
    text = (ROOT / "packaging/quorum.conf").read_text().replace("<node addresses>", listed(ports))
    text = re.sub(r"<\w+ password>", PASSWORD, text)
    for module in (MODULE, COORDINATOR):
        text = text.replace(f"/usr/lib/redis/modules/{module.name}", f'"{module}"')
    for port in ports:
        (home := folder / f"host-{port}").mkdir()
        (file := home / "quorum.conf").write_text(text.replace("/var/lib/redis", f'"{home}"'))
        place = ["--bind", "127.0.0.1", "--port", port]
        start(stage, [flavours.program(stage.flavour), file, *place, *PATIENCE], home, port)
        with operator(port) as host:
            host.call("LOCK.QUIET END")
    return ports


def start_coordinator(stage: Stage, nodes: list[int]) -> int:
    login = ["--quorum.user", "coordinator", "--quorum.password", PASSWORD]
    server = stage.server("--quorum.nodes", listed(nodes), *login, *PATIENCE, modules=[COORDINATOR])
    with operator(nodes[0]) as host:
        wait_until(
            "all nodes vote",
            lambda: all(
                int(fields["quorum_voting_nodes"]) == HOSTS
                for fields in (server.info("quorum"), info(host, "quorum"))
            ),
        )
    return server.port


def leads(port: int) -> bool:
    with contextlib.closing(HTTPConnection("127.0.0.1", port)) as member:
        member.request("POST", "/v3/maintenance/status", "{}")
        status = json.load(member.getresponse())
    return "leader" in status and status["leader"] == status["header"]["member_id"]


def start_etcd(stage: Stage, folder: Path) -> int:
    """Returns the port of the leader, which is the quickest member to ask."""
    peers = {free_port(): f"http://127.0.0.1:{free_port()}" for _ in range(HOSTS)}
    cluster = ",".join(f"{port}={peer}" for port, peer in peers.items())
    for port, peer in peers.items():
        (home := folder / f"etcd-{port}").mkdir()
        url = f"http://127.0.0.1:{port}"
        command: list[object] = ["etcd", "--name", port, "--initial-cluster", cluster]
        command += ["--listen-client-urls", url, "--advertise-client-urls", url]
        command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        start(stage, command, home, port)
    wait_until("etcd has a leader", lambda: any(map(leads, peers)))
    return next(filter(leads, peers))


def measure(flavour: str) -> object:
    with Stage(flavour) as stage:
        folder = Path(stage.enter_context(tempfile.TemporaryDirectory(prefix="redis-lock-")))
        hosts = start_hosts(stage, folder)
        ways = {
            f"{OURS}, `quorum.conf`": ("quorum.conf", hosts[0]),
            f"{OURS}, separate coordinator": (QUORUM, start_coordinator(stage, hosts)),
        }
        if shutil.which("etcd"):
            ways["etcd, its lock service"] = ("etcd", start_etcd(stage, folder))
        else:
            print("etcd is left out: scripts/install-deps --bench installs it")
        pool = stage.pool("Python", max(load.processes for load in LOADS.values()))
        entrants = {title: Entrant(pool, name, [port]) for title, (name, port) in ways.items()}
        return {
            "sync_ms": sync_ms(),
            "races": {title: race(load, entrants) for title, load in LOADS.items()},
        }
