"""The verdict and the summary of .ci/run, in a copy whose `make` and scripts are mocks."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from testkit import ROOT, TIMEOUT_S

# A planted file is run as a script whenever a make target of its name is called.
MAKE = """
echo "$* isolated=${ISOLATED-no} repeats=${REDIS_LOCK_FLAKY:+yes}" >>calls
for target; do
  if [ -f "planted/$target" ]; then . "planted/$target"; fi
done
"""
FLAKY = """mkdir -p "$REDIS_LOCK_FLAKY"
printf 'server NAME\\nAssertionError: first failure of NAME\\n' >"$REDIS_LOCK_FLAKY/NAME.log"
"""
PACKAGE = "mkdir -p dist && touch dist/a.deb dist/a.rpm dist/a.tar.gz && echo sums >dist/SHA256SUMS"
FAILS_ONCE = "[ -e failed ] || { touch failed; echo 'error: no route to the mirror'; exit 1; }"


class Run(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / ".ci", self.home / ".ci")
        self.write("bin/make", MAKE)
        self.write("scripts/install-deps", ":")
        self.write("scripts/test", "make servers")
        self.write("planted/package", PACKAGE)
        self.write("scripts/loopback-only", 'ISOLATED=yes exec "$@"')

    def write(self, name, text):
        path = self.home / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)

    def plant_flaky(self, target, *names):
        self.write(f"planted/{target}", "".join(FLAKY.replace("NAME", name) for name in names))

    def run_ci(self, *arguments, status=0):
        """Returns the summary."""
        (self.home / "calls").write_text("")
        done = subprocess.run(
            ["bash", self.home / ".ci/run", *arguments],
            env={"PATH": f"{self.home}/bin:{os.environ['PATH']}", "REDIS_LOCK_FLAKY": "inherited"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout.rpartition("===")[2]

    def calls(self, target):
        lines = (self.home / "calls").read_text().splitlines()
        return [line for line in lines if target in line.split()]

    def test_every_stage_runs_once(self):
        for kind in ([], ["--long"]):
            stages = self.run_ci(*kind, "--list").split()
            summary = self.run_ci(*kind)
            for stage in stages:
                self.assertEqual(len(re.findall(rf"(?m)^{stage} +\d+ s  passed$", summary)), 1)
            self.assertEqual(len(self.calls("test")), 1)

    def test_every_stage_calls_targets_that_exist(self):
        makefiles = [ROOT / "Makefile", *ROOT.glob("tools/make/*.mk")]
        rules = "".join(makefile.read_text() for makefile in makefiles)
        targets = set(re.findall(r"[\w-]+(?=[\w -]*:)", rules))
        for stage in self.run_ci("--long", "--list").split():
            self.run_ci("--long", stage)
            self.assertTrue(called := self.called_targets(), stage)
            self.assertLessEqual(called, targets)
        self.run_ci()
        self.assertLessEqual(self.called_targets(), targets)

    def called_targets(self):
        words = (self.home / "calls").read_text().split()
        return {word for word in words if "=" not in word and not word.startswith("--")}

    def test_two_flaky_tests_pass_and_are_shown(self):
        self.plant_flaky("test", "one")
        self.plant_flaky("test-clients-sample", "two")
        summary = self.run_ci()
        self.assertRegex(summary, r"(?m)^test +\d+ s  FLAKY$")
        for name in ("one", "two"):
            self.assertRegex(summary, rf"FLAKY server {name}\n.*\n  .*first failure of {name}")

    def test_a_third_flaky_test_fails_the_gate(self):
        self.plant_flaky("test", "one", "two")
        self.plant_flaky("test-sample", "three")
        self.assertIn("3 tests were flaky", self.run_ci(status=1))

    def test_records_of_an_earlier_run_stay_but_do_not_count(self):
        self.plant_flaky("test", "one", "two", "three")
        self.run_ci("test", status=1)
        self.assertNotIn("FLAKY", self.run_ci("sample"))
        self.write("planted/test", ":")
        self.assertNotIn("FLAKY", self.run_ci("test"))
        self.assertEqual(len(list(self.home.glob("target/ci/flaky/*/test/*.log"))), 3)

    def test_the_summary_shows_the_cause_of_a_failure(self):
        for cause in ("E   TimeoutError: late", "--- FAIL: TestLate", "a cause of no known form"):
            self.write("planted/test", f"echo '{cause}'; echo 'make: *** [test] Error 1'; exit 1")
            self.assertIn(f".ci/run test\n  {cause}\n", self.run_ci("test", status=1))

    def test_a_failed_download_is_repeated_once(self):
        self.write("planted/setup-lint", FAILS_ONCE)
        self.assertRegex(self.run_ci(), r"FLAKY the stage setup-lint\n.*\n  error: no route")
        self.write("planted/setup-lint", "exit 1")
        self.assertNotIn("FLAKY", self.run_ci(status=1))
        # Its runners must not repeat as well.
        self.assertEqual(self.calls("setup-lint"), ["setup-lint isolated=no repeats="] * 2)

    def test_no_stage_of_linters_or_tests_is_repeated_as_a_whole(self):
        samples = ("sample", "runbooks-sample", "partitions-sample", "clients-sample")
        for target in ("lint", "test", "test-upgrade-quick", *(f"test-{it}" for it in samples)):
            self.write(f"planted/{target}", FAILS_ONCE)
            self.assertIn("failed. Repeat it with: .ci/run", self.run_ci(status=1))
            self.assertEqual(len(self.calls(target)), 1)
            (self.home / "planted" / target).unlink()
            (self.home / "failed").unlink()

    def test_only_the_gate_lets_the_runners_repeat(self):
        self.run_ci("--long", "test")
        self.assertEqual(self.calls("test"), ["test isolated=no repeats="])
        self.run_ci("test")
        self.assertEqual(self.calls("test"), ["test isolated=yes repeats=yes"])

    def test_a_stage_alone_downloads_before_it_loses_the_network(self):
        self.run_ci("clients")
        calls = (self.home / "calls").read_text()
        self.assertRegex(calls, r"build-clients-sample isolated=no.*\ntest-clients-sample.*=yes ")

    def test_the_summary_says_when_there_is_no_namespace(self):
        self.write("scripts/loopback-only", "echo unshare: Operation not permitted >&2; exit 1")
        self.assertRegex(self.run_ci(), "WITHOUT a network namespace.*Operation not permitted")
        self.assertEqual(self.calls("test"), ["test isolated=no repeats=yes"])


class Namespace(unittest.TestCase):
    def test_it_has_a_working_loopback_and_nothing_else(self):
        script = ROOT / "scripts/loopback-only"
        if subprocess.run([script, "true"], capture_output=True).returncode:
            self.skipTest("this machine allows no network namespace")
        probe = "readlink /proc/self/ns/net; ip -brief link show up"
        namespace, *links = subprocess.check_output([script, "sh", "-c", probe]).splitlines()
        self.assertNotEqual(namespace.decode(), os.readlink("/proc/self/ns/net"))
        self.assertEqual([line.split()[0] for line in links], [b"lo"])
