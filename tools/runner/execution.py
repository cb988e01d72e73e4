"""Runs the test programs, and finds the failed tests in their output."""

import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from testkit.repeats import CRASH, SET_UP_FAILED, Failure

from . import ROOT
from .binaries import Binary

# These check the models and the histories, so a rare failure can be a second holder.
SAFETY_SUITES = ("unit", "system")
# The exit status of a test program that has run all its tests, of which some failed.
TESTS_FAILED = 101
PANIC = re.compile(r"^thread .* panicked at .*\n.*", re.MULTILINE)


@dataclass(frozen=True)
class Launch:
    """How the test programs of one selection are started."""

    options: list[str]
    environment: dict[str, str]
    # Follows the name of a failed test, which does not show the modes.
    label: str


def prepare(scratch: Path) -> None:
    os.environ["REDIS_LOCK_SCRATCH"] = str(scratch)
    # Tests and examples call `redis-cli`, which may be missing or too old on a system with Valkey.
    found = subprocess.run([ROOT / "scripts/find-redis", "cli"], capture_output=True, text=True)
    if found.stdout.strip() == "valkey-cli" and (client := shutil.which("valkey-cli")):
        (scratch / "redis-cli").symlink_to(client)
        os.environ["PATH"] = f"{scratch}{os.pathsep}{os.environ['PATH']}"


def run(binary: Binary, tests: Sequence[str], launch: Launch) -> tuple[int, str]:
    """Passes the output on. Returns the exit status and the output."""
    lines = []
    with subprocess.Popen(
        [binary.path, *launch.options, *tests],
        cwd=binary.folder,
        env={**os.environ, "REDIS_LOCK_ARTIFACTS": str(binary.artifacts), **launch.environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            lines.append(line)
    return process.returncode, "".join(lines)


def failed_tests(output: str) -> dict[str, str]:
    """Maps each test in the program's closing list of failures to what that test printed."""
    printed, _, closing = output.rpartition("\nfailures:\n")
    _, *parts = re.split(r"^---- (\S+) stdout ----\n", printed, flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    # With --nocapture there are no sections.
    names = re.findall(r"^    (\S+)$", closing, re.MULTILINE) if printed else []
    return {name: sections.get(name, "") for name in names}


def failed_in_set_up(output: str) -> bool:
    """Whether every panic of the test, on any of its threads, was in its set-up."""
    return output.splitlines().count(SET_UP_FAILED) >= max(1, len(PANIC.findall(output)))


def run_tests(binary: Binary, tests: Sequence[str], launch: Launch) -> list[Failure]:
    def passes(test: str) -> bool:
        return run(binary, [test], launch)[0] == 0

    print(f"Testing {binary.name}{launch.label}", flush=True)
    status, output = run(binary, tests, launch)
    if status == 0:
        return []
    failed = failed_tests(output)
    if status != TESTS_FAILED or not failed:
        name = f"{binary.name}{launch.label}, which ended with status {status}"
        return [Failure(name, output, lambda: False, concerns_safety=True)]
    # A child process can write past the harness, so its crash may belong to any of the tests.
    uncaptured = output.partition("\nfailures:\n")[0].splitlines(keepends=True)
    crashes = "".join(filter(CRASH.search, uncaptured))
    return [
        Failure(
            f"{binary.name} {test}{launch.label}",
            text + crashes,
            partial(passes, test),
            concerns_safety=binary.suite in SAFETY_SUITES and not failed_in_set_up(text),
        )
        for test, text in failed.items()
    ]
