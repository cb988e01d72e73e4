"""Chooses among the servers of tools/servers.toml, so that no test has to name a version."""

import os
import re
import subprocess
import tomllib
from pathlib import Path

from .paths import ROOT, SERVERS

# scripts/fetch-servers links `default` to a server of the list, or else to the system's.
DEFAULT = os.environ.get("REDIS_LOCK_SERVER", "default")


def installed(product: str = "") -> list[str]:
    """The supported servers on this machine, oldest first; or else the default server."""
    listed = tomllib.loads((ROOT / "tools/servers.toml").read_text())
    names = [name for name, entry in listed.items() if entry["role"] in ("quick", "full")]
    found = [name for name in names if name.startswith(product) and program(name).exists()]
    return found or [DEFAULT]


def oldest(product: str) -> str:
    return installed(product)[0]


def newest(product: str) -> str:
    return installed(product)[-1]


def program(flavour: str) -> Path:
    """The executable of a server, given by name or by path."""
    return Path(flavour).absolute() if "/" in flavour else SERVERS / flavour / "server"


def cluster_settings(flavour: str) -> dict[str, str]:
    """The settings that make a server a cluster node."""
    banner = subprocess.check_output([program(flavour), "--version"], text=True)
    redis = re.match(r"Redis server v=(\d+)\.(\d+)", banner)
    settings = {"cluster-enabled": "yes"}
    # Redis 8.12 starts no node whose cluster bus lacks TLS, unless it is told that only trusted
    # hosts reach the bus.
    if redis and (int(redis[1]), int(redis[2])) >= (8, 12):
        settings["cluster-bus-port-protected-mode"] = "no"
    return settings


def cluster_lines(flavour: str) -> list[str]:
    """The same as lines of a configuration file."""
    return [f"{name} {value}" for name, value in cluster_settings(flavour).items()]


def cluster_options(flavour: str) -> list[str]:
    """The same as words of a command line."""
    return [word for line in cluster_lines(flavour) for word in f"--{line}".split()]
