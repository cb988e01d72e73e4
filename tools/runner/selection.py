"""Decides which tests run, and on which server."""

import argparse
import re
from collections import Counter

from .binaries import Binary, build, list_tests
from .needs import needs_of, unmet_needs
from .servers import BY_PATH, SERVERS, by_path, program_of, refuses_module, release_of


def suffix(server: str) -> str:
    return re.sub(r"\W", "_", server)


def select(binary: Binary, servers: list[str], stand_in: str | None) -> dict[str, str | None]:
    """The tests of this run, each with its server, or with None if it names no server.

    A test that lists none of `servers` runs on `stand_in`, through its variant for a path.
    """
    chosen = {suffix(server): server for server in servers}
    known = {BY_PATH, *map(suffix, SERVERS)}
    ignored = set(list_tests(binary, "--ignored"))
    names = set(list_tests(binary))
    tests: dict[str, str | None] = {}
    for test in sorted(names):
        stem, _, last = test.rpartition("::")
        if last in chosen:
            tests[test] = chosen[last]
        elif last not in known and test not in ignored:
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


def make_plan(
    arguments: argparse.Namespace, servers: list[str]
) -> tuple[dict[Binary, list[str]], Counter[str]]:
    """The tests to run, and the number of tests that each unmet need leaves out."""
    stand_in = choose_stand_in(arguments, servers)
    plan: dict[Binary, list[str]] = {}
    left_out: Counter[str] = Counter()
    for binary in build(arguments.suites, arguments.release):
        if binary.suite not in arguments.suites:
            continue
        for test, server in select(binary, servers, stand_in).items():
            matches = any(re.search(part, test) for part in arguments.filters or [""])
            if not matches or (arguments.after_default and not server):
                continue
            if lacking := needs_of(test) & unmet_needs(server):
                left_out[min(lacking)] += 1
            else:
                plan.setdefault(binary, []).append(test)
    return plan, left_out


def describe(servers: list[str], left_out: Counter[str]) -> str:
    """The end of the last line: the servers, and the tests that did not run."""
    releases = ", ".join(release_of(program_of(server)) for server in servers)
    text = f" on {releases}" if releases else ""
    if left_out:
        needs = ", ".join(f"{need} ({count})" for need, count in sorted(left_out.items()))
        text += f"; {left_out.total()} left out, which need {needs}"
    return text
