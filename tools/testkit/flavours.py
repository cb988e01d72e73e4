"""Chooses among the servers of tools/servers.toml, so that no test has to name a version."""

import os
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
