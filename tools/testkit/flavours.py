"""Chooses among the installed servers, so that no test has to name a version."""

import re
from pathlib import Path

from .paths import SERVERS


def installed(family: str = "") -> list[str]:
    """The names of the servers that can load the module, oldest first."""
    versions = {}
    for path in SERVERS.glob(f"{family}*/server"):
        if name := re.fullmatch(r"(?:redis|valkey)-(\d+)\.(\d+)\.(\d+)", path.parent.name):
            versions[name[0]] = tuple(map(int, name.groups()))
    names = [name for name, version in versions.items() if version >= (7,)]
    if not names:
        raise FileNotFoundError(f"no {family or 'supported'} server in {SERVERS}: run make servers")
    return sorted(names, key=versions.__getitem__)


def oldest(family: str) -> str:
    return installed(family)[0]


def newest(family: str) -> str:
    return installed(family)[-1]


def program(flavour: str) -> Path:
    """The executable of a server, given by name or by path."""
    return Path(flavour).absolute() if "/" in flavour else SERVERS / flavour / "server"
