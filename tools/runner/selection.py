"""Decides which tests run, and on which server."""

import argparse
import re
import zlib
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from .binaries import Binary, build, list_tests
from .needs import active_modes, needs_of, unmet_needs
from .servers import (
    BY_PATH,
    SERVERS,
    by_path,
    default_server,
    program_of,
    refuses_module,
    release_of,
)


@dataclass
class Plan:
    """What one selection runs."""

    servers: list[str]
    tests: dict[Binary, list[str]] = field(default_factory=dict)
    # The number of tests that each unmet need leaves out.
    left_out: Counter[str] = field(default_factory=Counter)

    def names(self) -> list[str]:
        return [test for tests in self.tests.values() for test in tests]


def suffix(server: str) -> str:
    return re.sub(r"\W", "_", server)


SUFFIXES = {BY_PATH, *map(suffix, SERVERS)}


def stem_of(test: str) -> str:
    """The name of a test without its server."""
    stem, _, last = test.rpartition("::")
    return stem if last in SUFFIXES else test


def select(binary: Binary, servers: list[str], stand_in: str | None) -> dict[str, str | None]:
    """The tests of this run, each with its server, or with None if it names no server.

    A test that lists none of `servers` runs on `stand_in`, through its variant for a path.
    """
    chosen = {suffix(server): server for server in servers}
    ignored = list_tests(binary, "--ignored")
    names = list_tests(binary)
    tests: dict[str, str | None] = {}
    for test in sorted(names):
        stem, _, last = test.rpartition("::")
        if last in chosen:
            tests[test] = chosen[last]
        elif last not in SUFFIXES and test not in ignored:
            tests[test] = None
        elif last == BY_PATH and stand_in and names.isdisjoint(f"{stem}::{it}" for it in chosen):
            tests[test] = stand_in
    return tests


def choose_stand_in(arguments: argparse.Namespace, servers: list[str]) -> str | None:
    """The server for tests that list only other servers, if this run includes those tests."""
    if BY_PATH in servers or not (arguments.complete or arguments.on == ["default"]):
        return None
    stand_in = next((server for server in servers if not refuses_module(program_of(server))), None)
    if stand_in:
        by_path(program_of(stand_in))
    return stand_in


def default_can_run(test: str) -> bool:
    return any(not needs_of(test) & unmet_needs(it, frozenset()) for it in default_server())


def make_plan(arguments: argparse.Namespace, servers: list[str]) -> Plan:
    stand_in = choose_stand_in(arguments, servers)
    modes = active_modes(arguments.mode)
    unmet_by_build = {"debug_build"} if arguments.release else set()
    plan = Plan(servers)
    for binary in build(arguments.suites, arguments.release):
        if binary.suite not in arguments.suites:
            continue
        for test, server in select(binary, servers, stand_in).items():
            matches = any(re.search(part, test) for part in arguments.filters or [""])
            if not matches or (arguments.after_default and not server):
                continue
            if arguments.beyond_default and default_can_run(test):
                continue
            if lacking := needs_of(test) & (unmet_needs(server, modes) | unmet_by_build):
                plan.left_out[min(lacking)] += 1
            else:
                plan.tests.setdefault(binary, []).append(test)
    return plan


def share_out(plans: list[Plan]) -> None:
    """Leaves each test in one of the plans that have it, chosen by a hash of its name."""
    candidates: defaultdict[tuple[str, str], list[Plan]] = defaultdict(list)
    for plan in plans:
        for binary, tests in plan.tests.items():
            for stem in set(map(stem_of, tests)):
                candidates[binary.name, stem].append(plan)

    def chosen_for(binary: Binary, test: str) -> Plan:
        stem = stem_of(test)
        among = candidates[binary.name, stem]
        return among[zlib.crc32(stem.encode()) % len(among)]

    for plan in plans:
        kept = {
            binary: [test for test in tests if chosen_for(binary, test) is plan]
            for binary, tests in plan.tests.items()
        }
        # A test program that is given no names runs all its tests.
        plan.tests = {binary: tests for binary, tests in kept.items() if tests}


def describe(plan: Plan) -> str:
    """The end of the last line: the servers, and the tests that did not run."""
    releases = ", ".join(release_of(program_of(server)) for server in plan.servers)
    text = f" on {releases}" if releases else ""
    if plan.left_out:
        needs = ", ".join(f"{need} ({count})" for need, count in sorted(plan.left_out.items()))
        text += f"; {plan.left_out.total()} left out, which need {needs}"
    return text
