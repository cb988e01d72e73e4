"""The version table: reads packages/*.toml, whose format README.md describes."""

import enum
import os
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

from testkit import MODULE, ROOT, SERVERS, flavours
from testkit.repeats import HUNG

NEWEST = "newest"
BUILDS = ROOT / "target/clients"
COMMAND_TIMEOUT_S = 1800


class Extent(enum.IntEnum):
    """How much a run covers. Each extent includes the versions of the smaller ones."""

    SAMPLE = 1
    USUAL = 2
    LONG = 3


@dataclass(frozen=True, eq=False)
class Version:
    """A package together with one set of versions of its language and Redis clients."""

    package: str
    name: str
    # The smallest run that includes this version.
    extent: Extent
    # A program that scripts/install-deps does not provide.
    needs: str | None
    build: str
    # Unless empty, the long run's replacement for `build`.
    long_build: str
    driver: str
    # Unless empty, a driver that saves what makes the later ones start sooner.
    training: str
    # Downloads and compiles what `tests` need, so that they can run without a network.
    prepare_tests: str
    tests: list[str]
    # The traits of each client.
    clients: dict[str, list[str]]
    env: dict[str, str]
    # Unless empty, the version runs just the scenarios with one of these words, on all its clients.
    only: list[str]
    # Whether its scenarios need the whole machine, whatever load they declare.
    alone: bool

    def __str__(self) -> str:
        return f"{self.package}@{self.name}"

    @property
    def folder(self) -> Path:
        return ROOT / "clients" / self.package

    def environment(self) -> dict[str, str]:
        return {
            "REDIS_LOCK_SERVER": str(flavours.program(flavours.newest("redis"))),
            **os.environ,
            "REDIS_LOCK_MODULE": str(MODULE),
            "REDIS_LOCK_SERVERS": str(SERVERS),
            "BUILD": str(BUILDS / f"{self.package}-{self.name}"),
            "CACHE": str(BUILDS / f"{self.package}-package"),
            **self.env,
        }

    def run(self, script: str) -> None:
        environment = self.environment()
        for name in ("BUILD", "CACHE"):
            Path(environment[name]).mkdir(parents=True, exist_ok=True)
        run_script(script, self.folder, environment)


@dataclass(frozen=True)
class Target:
    """What a scenario runs against: one Redis client of one version."""

    version: Version
    client: str

    def __str__(self) -> str:
        return f"{self.version.package}:{self.client}@{self.version.name}"

    @property
    def traits(self) -> set[str]:
        return set(self.version.clients[self.client])

    def matches(self, selector: str) -> bool:
        """Whether PACKAGE[:CLIENT][@VERSION] selects this target."""
        rest, _, version = selector.partition("@")
        package, _, client = rest.partition(":")
        return (
            package in ("", self.version.package)
            and client in ("", self.client)
            and version in ("", self.version.name)
        )


def run_script(script: str, folder: Path, environment: dict[str, str]) -> None:
    """Runs bash, and raises an error with the output if a command fails."""
    try:
        done = subprocess.run(
            ["bash", "-eu", "-o", "pipefail", "-c", script],
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired as late:
        output = (late.stdout or b"").decode(errors="replace")
        raise RuntimeError(f"{HUNG} after {COMMAND_TIMEOUT_S} s:\n{script}\n{output}") from None
    if done.returncode:
        raise RuntimeError(f"exit status {done.returncode} of\n{script}\n{done.stdout}")


def read_versions(path: Path) -> list[Version]:
    package = tomllib.loads(path.read_text())
    traits = package["clients"]
    return [
        Version(
            package=path.stem,
            name=name,
            extent=Extent[row.get("extent", "sample" if name == NEWEST else "long").upper()],
            needs=row.get("needs"),
            build=row.get("build", package["build"]),
            long_build=row.get("long_build", ""),
            driver=row.get("driver", package["driver"]),
            training=package.get("training", ""),
            prepare_tests=row.get(
                "prepare_tests", package.get("prepare_tests", "") if name == NEWEST else ""
            ),
            tests=row.get("tests", package["tests"] if name == NEWEST else []),
            clients={client: traits[client] for client in row.get("clients", traits)},
            env=row.get("env", {}),
            only=row.get("only", []),
            alone=row.get("alone", False),
        )
        for name, row in package["versions"].items()
    ]


def all_targets() -> list[Target]:
    return [
        Target(version, client)
        for path in sorted(Path(__file__).with_name("packages").glob("*.toml"))
        for version in read_versions(path)
        for client in version.clients
    ]
