"""The gate's sample leaves out pairings, but no test."""

import argparse
import os
import shlex
import subprocess
import sys
import unittest
from collections import Counter
from functools import cache

from runner.binaries import SUITES, build, list_tests
from runner.needs import needs_of
from runner.selection import stem_of
from testkit import ROOT

sys.path.insert(0, str(ROOT / "clients/conformance"))
import run as conformance
from scenarios import SCENARIOS, Load, Reach

# The release that the stage `upgrade` loads, and a server that only the long run fetches.
NEEDS_MET_ELSEWHERE = {"last_release", "preload_file"}


@cache
def selected_by(target):
    """The tests that a make target runs, without their servers."""
    environment = {**os.environ, "MAKEFLAGS": ""}
    environment.pop("REDIS_LOCK_SERVER", None)

    def lines_of(command):
        done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    commands = map(shlex.split, lines_of(["make", "--dry-run", target]))
    calls = [words for words in commands if words[0] == "scripts/test"]
    return [stem_of(test) for words in calls for test in lines_of([*words, "--list"])]


class RustSuites(unittest.TestCase):
    def test_every_test_runs(self):
        binaries = build(list(SUITES), release=False)
        tests = {test for binary in binaries for test in list_tests(binary)}
        wanted = {stem_of(test) for test in tests if not needs_of(test) & NEEDS_MET_ELSEWHERE}
        self.assertEqual(wanted - {*selected_by("test"), *selected_by("test-sample")}, set())

    def test_a_test_has_one_pairing_and_always_the_same(self):
        pairings = selected_by("sample-pairings")
        self.assertEqual(Counter(pairings).most_common(1)[0][1], 1)
        self.assertEqual(selected_by.__wrapped__("sample-pairings"), pairings)

    def test_no_test_loses_its_only_pairing(self):
        in_modes = {*selected_by("test-configurations"), *selected_by("test-replicas")}
        self.assertEqual(in_modes - set(selected_by("sample-pairings")), set())


class Scenarios(unittest.TestCase):
    def setUp(self):
        options = {"long": False, "together": False, "only": None}
        options = argparse.Namespace(selectors=[], sample=True, **options)
        self.targets = conformance.select_targets(options)
        self.runs = conformance.select_runs(self.targets, options)

    def test_each_runs_on_one_client_of_every_package_that_it_applies_to(self):
        newest = [target for target in self.targets if target.version.name == "newest"]
        for scenario in SCENARIOS:
            if scenario.load is Load.FULL:
                continue
            chosen = [it for which, targets in self.runs if which is scenario for it in targets]
            packages = Counter(target.version.package for target in chosen if target in newest)
            possible = {target.version.package for target in newest if scenario.applies_to(target)}
            self.assertTrue(possible, scenario.name)
            self.assertEqual(set(packages), possible, scenario.name)
            if scenario.reach is not Reach.VARIANTS:
                self.assertEqual(set(packages.values()), {1}, scenario.name)

    def test_every_client_of_the_sample_runs_a_scenario(self):
        self.assertEqual({it for _, targets in self.runs for it in targets}, set(self.targets))
