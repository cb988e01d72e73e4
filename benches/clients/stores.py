"""Other stores that have locks, from Debian's packages: each on loopback, with a folder of its own that
goes with it. What a store has that the module has not is a disk that every lock is written to."""

import contextlib
import os
import pathlib
import shutil
import socket
import subprocess
import tempfile

from testkit import TIMEOUT_S, Process, free_port, wait_until

JAVA_CLASSES = "/usr/share/java/zookeeper.jar"
POSTGRES = pathlib.Path("/usr/lib/postgresql")


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def running(command, port, folder):
    """A server that ends with the block, from the moment on at which it listens."""
    process = Process(command, folder)
    process.wait_until_ready(lambda: listens(port))
    try:
        yield process
    finally:
        process.terminate()
        process.wait(TIMEOUT_S)


@contextlib.contextmanager
def etcd(folder):
    port, peer = free_port(), free_port()
    here, there = (f"http://127.0.0.1:{number}" for number in (port, peer))
    command = ["etcd", "--data-dir", folder / "data", "--listen-client-urls", here]
    command += ["--advertise-client-urls", here, "--listen-peer-urls", there]
    command += ["--initial-advertise-peer-urls", there, "--initial-cluster", f"default={there}"]
    with running(command, port, folder):
        yield port


@contextlib.contextmanager
def zookeeper(folder):
    port = free_port()
    settings = f"dataDir={folder}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
    (folder / "zoo.cfg").write_text(f"{settings}admin.enableServer=false\n")
    command = ["java", "-cp", f"{folder}:{JAVA_CLASSES}"]
    command += ["org.apache.zookeeper.server.quorum.QuorumPeerMain", folder / "zoo.cfg"]
    with running(command, port, folder):
        yield port


@contextlib.contextmanager
def postgresql(folder):
    port, programs = free_port(), max(POSTGRES.glob("*/bin"))
    as_user = []
    if os.getuid() == 0:
        # It does not run as root.
        shutil.chown(folder, "postgres")
        as_user = ["runuser", "-u", "postgres", "--"]
    data = [*as_user, programs / "initdb", "--pgdata", folder / "data", "--auth", "trust"]
    subprocess.run(list(map(str, [*data, "--username", "bench"])), check=True, cwd=folder, stdout=subprocess.DEVNULL)
    command = [*as_user, programs / "postgres", "-D", folder / "data", "-p", port, "-h", "127.0.0.1"]
    with running([*command, "-k", folder], port, folder):
        # PostgreSQL listens before it accepts clients.
        probe = [programs / "pg_isready", "--quiet", "--host", "127.0.0.1", "--port", str(port)]
        wait_until("PostgreSQL is ready", lambda: subprocess.run(probe).returncode == 0)
        yield port


# By the name of the way in python/locks.py: what it is called, what starts it, whether it is here, and
# the command that says which version it is.
STORES = {
    "etcd": (
        "etcd, its lock service",
        etcd,
        lambda: shutil.which("etcd"),
        lambda: ["etcd", "--version"],
    ),
    "zookeeper": (
        "ZooKeeper, kazoo's Lock",
        zookeeper,
        lambda: shutil.which("java") and os.path.exists(JAVA_CLASSES),
        lambda: ["dpkg-query", "--show", "zookeeper"],
    ),
    "postgresql": (
        "PostgreSQL, advisory locks",
        postgresql,
        lambda: any(POSTGRES.glob("*/bin/initdb")),
        lambda: [max(POSTGRES.glob("*/bin")) / "postgres", "--version"],
    ),
}


@contextlib.contextmanager
def started(name):
    """A store; gives its port."""
    with tempfile.TemporaryDirectory(prefix="redis-lock-") as folder:
        with STORES[name][1](pathlib.Path(folder)) as port:
            yield port
