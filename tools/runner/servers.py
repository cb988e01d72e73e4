"""Finds and fetches the servers that `--on` names."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from functools import cache
from pathlib import Path

from . import ROOT

HOME = Path(os.environ.get("REDIS_LOCK_SERVERS", ROOT / ".servers")).resolve()
SERVERS: dict[str, dict[str, str]] = tomllib.loads((ROOT / "tools/servers.toml").read_text())
ROLES = ("full", "quick", "unsupported")
GROUPS = {"all": ROLES, **{role: (role,) for role in ROLES}}

# The last part of a test's name when it runs on the server in REDIS_LOCK_SERVER.
BY_PATH = "by_path"

SUPPORTED = ("redis-7.0.6", "valkey-8.1")
NO_SERVER = """The tests need Redis 7.0.6, Valkey 8.1 or newer, and found no such server.
Name one with `make test ON=/path/to/server`, or see CONTRIBUTING.md#older-systems."""


def is_installed(name: str) -> bool:
    return (HOME / name / "server").is_file()


def program_of(server: str) -> str:
    return os.environ["REDIS_LOCK_SERVER"] if server == BY_PATH else str(HOME / server / "server")


@cache
def release_of(program: str) -> str:
    """The product and version of a server, such as `redis-8.0.2`."""
    banner = subprocess.run([program, "--version"], capture_output=True, text=True).stdout
    version = re.search(r" v=(\d+(\.\d+)*)", banner)
    if not version:
        sys.exit(f"{program} is not a Redis or Valkey server")
    return f"{'redis' if banner.startswith('Redis') else 'valkey'}-{version[1]}"


def is_at_least(program: str, releases: tuple[str, ...]) -> bool:
    def parse(release: str) -> tuple[str, list[int]]:
        product, version = release.split("-")
        return product, [int(number) for number in version.split(".")]

    product, version = parse(release_of(program))
    return any(product == other and version >= oldest for other, oldest in map(parse, releases))


def refuses_module(program: str) -> bool:
    return not is_at_least(program, ("redis-7", "valkey-7"))


def by_path(program: str) -> str:
    if not shutil.which(program):
        sys.exit(f"no server at {program}")
    if refuses_module(program):
        sys.exit(f"{program} is {release_of(program)}. {NO_SERVER}")
    # Links stay unresolved: Debian's server picks its job by the name it is called with.
    os.environ["REDIS_LOCK_SERVER"] = str(Path(program).absolute())
    return BY_PATH


def system_server() -> list[str]:
    """The server on the PATH, if there is one that the module supports."""
    for name in ("redis-server", "valkey-server"):
        if (program := shutil.which(name)) and is_at_least(program, SUPPORTED):
            return [by_path(program)]
    return []


def default_server() -> list[str]:
    default = (HOME / "default/server").resolve()
    listed = [name for name in SERVERS if (HOME / name / "server").resolve() == default]
    return list(filter(is_installed, listed)) or system_server()


def listed_servers(choice: str) -> list[str]:
    """The servers of a group, or the first one of a series."""
    if choice in GROUPS:
        return [name for name in SERVERS if SERVERS[name]["role"] in GROUPS[choice]]
    names = [name for name in SERVERS if f"{name}.".startswith(f"{choice}.")]
    return names[:1] or sys.exit(f"unknown server {choice} (known: {', '.join(SERVERS)})")


def fetch(choice: str) -> None:
    """Fetches the chosen servers. `choose_servers` reports those that are still missing."""
    script = ROOT / "scripts/fetch-servers"
    if choice == "default":
        # Debian's servers come without micromamba.
        for wanted in ["--default", *(it for it in SERVERS if SERVERS[it]["source"] == "debian")]:
            if not default_server():
                subprocess.call([script, wanted])
    elif "/" not in choice:
        subprocess.call([script, *listed_servers(choice)])


def choose_servers(choice: str) -> list[str]:
    if "/" in choice:
        return [by_path(choice)]
    if choice == "default":
        return default_server()
    names = listed_servers(choice)
    missing = [name for name in names if not is_installed(name)]
    if not missing:
        return names
    if choice not in GROUPS:
        sys.exit(f"{names[0]} is not installed: run scripts/fetch-servers {names[0]}")
    print(f"Servers left out, because they are not installed: {', '.join(missing)}")
    installed = [name for name in names if name not in missing]
    if choice == "unsupported":
        return installed
    return installed + system_server() or default_server()


def has_tls(server: str) -> bool:
    if server != BY_PATH:
        return SERVERS[server]["source"] != "pypi"
    # Every build knows the TLS settings, but only one with TLS refers to OpenSSL.
    return b"SSL_CTX_new" in Path(program_of(server)).read_bytes()
