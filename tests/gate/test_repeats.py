"""What each runner repeats, shown by failures that are planted in a first attempt."""

import contextlib
import io
import os
import shlex
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from runner.binaries import Binary
from runner.execution import Launch, run_tests
from testkit import ROOT, TIMEOUT_S, flavours
from testkit.repeats import MOST_REPEATS, SET_UP_FAILED, Failure, repeat_once

# Whether the run passes, its attempts, and its records.
FLAKY = (True, 2, 1)
NOT_REPEATED = (False, 1, 0)
FAILS_TWICE = (False, 2, 0)


class Planted(unittest.TestCase):
    def begin(self, in_gate=True):
        """Returns the environment of a run that has no attempts or records yet."""
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.attempts = self.home / "attempts"
        environment = {**os.environ, "REDIS_LOCK_FLAKY": str(self.home / "flaky")}
        if not in_gate:
            del environment["REDIS_LOCK_FLAKY"]
        return environment

    def script(self, text):
        path = self.home / "script"
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return path

    def records(self):
        return [path.read_text() for path in self.home.glob("flaky/*.log")]

    def outcome(self, has_passed):
        return has_passed, len(self.attempts.read_text().splitlines()), len(self.records())

    def assert_outcome(self, expected, command, environment):
        done = subprocess.run(
            command, env=environment, capture_output=True, text=True, timeout=5 * TIMEOUT_S
        )
        self.assertEqual(self.outcome(done.returncode == 0), expected, done.stdout + done.stderr)


class PythonRunners(Planted):
    def check(self, runner, how, expected, in_gate=True):
        with self.subTest(runner=runner, how=how):
            environment = self.begin(in_gate)
            command = [sys.executable, Path(__file__).with_name("planted.py")]
            self.assert_outcome(expected, [*command, runner, how, self.attempts], environment)

    def test_a_scenario_is_repeated_once(self):
        self.check("scenario", "always", FAILS_TWICE)
        self.check("scenario", "check", FLAKY)
        self.assertRegex(self.records()[0], r"(?s)^python\S+  waiting.planted\n.*planted failure")

    def test_a_check_of_safety_is_repeated_only_after_a_failed_set_up(self):
        for runner in ("exclusion", "loss", "safety", "runbook", "partition"):
            self.check(runner, "check", NOT_REPEATED)
            self.check(runner, "check after a refusal", NOT_REPEATED)
            self.check(runner, "set-up", FLAKY)

    def test_a_crash_of_a_server_is_not_repeated(self):
        self.check("scenario", "crash", NOT_REPEATED)
        self.check("scenario", "silent crash", NOT_REPEATED)

    def test_a_scenario_without_a_verdict_does_not_pass(self):
        self.check("scenario", "exit", NOT_REPEATED)

    def test_the_long_run_repeats_nothing(self):
        self.check("scenario", "check", NOT_REPEATED, in_gate=False)
        self.check("runbook", "set-up", NOT_REPEATED, in_gate=False)


class RustSuites(Planted):
    """Real tests, each of which starts one server. The first server is faulty."""

    TESTS = {
        "server": "::a_free_lock_is_granted_with_a_lease_and_a_token::",
        "system": "::ttl_over_max_ttl_is_refused::",
    }
    FAULTS = {
        "check": 'set -- "$@" --maxmemory 1',
        "set-up": "exit 1",
        "crash in the set-up": "echo === REDIS BUG REPORT START; exit 1",
    }

    def check(self, suite, how, expected, in_gate=True):
        with self.subTest(suite=suite, how=how):
            environment = self.begin(in_gate)
            attempts = shlex.quote(str(self.attempts))
            server = self.script(
                f"""if [ "$1" != --version ]; then
                  echo attempt >>{attempts}
                  if [ "$(wc -l <{attempts})" -eq 1 ]; then {self.FAULTS[how]}; fi
                fi
                exec {shlex.quote(str(flavours.program(flavours.DEFAULT)))} "$@" """
            )
            command = [ROOT / "scripts/test", suite, "-k", self.TESTS[suite], "--on", server]
            self.assert_outcome(expected, command, environment)

    def test_a_server_test_is_repeated_in_the_gate_alone(self):
        self.check("server", "check", NOT_REPEATED, in_gate=False)
        self.check("server", "check", FLAKY)
        self.assertRegex(self.records()[0], r"(?s)^server \S+\n.*panicked at ")

    def test_a_system_test_is_repeated_only_after_a_failed_set_up(self):
        self.check("system", "check", NOT_REPEATED)
        self.check("system", "set-up", FLAKY)
        self.check("system", "crash in the set-up", NOT_REPEATED)


class RustPrograms(Planted):
    """A script stands in for a test program, whose first run fails in a given way."""

    PANIC = "thread 't' panicked at tests/t.rs:1:1:\nplanted\n"

    def check(self, suite, printed, expected, begin=":", end="exit 101"):
        environment = self.begin()
        report = f"\nfailures:\n\n---- t stdout ----\n{printed}\n\nfailures:\n    t\n"
        program = self.script(
            f"""echo attempt >>attempts
            [ "$(wc -l <attempts)" -eq 1 ] || exit 0
            {begin}; echo {shlex.quote(report)}; {end}"""
        )
        with mock.patch.dict(os.environ, environment), contextlib.redirect_stdout(io.StringIO()):
            binary = Binary(suite, suite, str(program), self.home, self.home)
            remaining = repeat_once(run_tests(binary, ["t"], Launch([], {}, "")))
        self.assertEqual(self.outcome(not remaining), expected)

    def test_only_unit_and_system_are_never_repeated(self):
        for suite in ("server", "docs", "cli"):
            self.check(suite, self.PANIC, FLAKY)
        for suite in ("unit", "system"):
            self.check(suite, self.PANIC, NOT_REPEATED)

    def test_a_failed_set_up_does_not_excuse_a_failure_on_another_thread(self):
        in_set_up = f"{self.PANIC}{SET_UP_FAILED}\n"
        self.check("system", 2 * in_set_up, FLAKY)
        self.check("system", self.PANIC + in_set_up, NOT_REPEATED)

    def test_a_panic_that_a_child_writes_past_the_harness_is_not_repeated(self):
        child = "echo thread main panicked at cli/src/run/mod.rs:1:1: >&2"
        self.check("cli", self.PANIC, NOT_REPEATED, begin=child)

    def test_a_program_that_dies_is_not_repeated(self):
        self.check("server", self.PANIC, NOT_REPEATED, end="kill -KILL $$")


class Rules(Planted):
    def repeats(self, *outputs):
        """How many of these failures are repeated."""
        repeat = mock.Mock(return_value=True)
        with mock.patch.dict(os.environ, self.begin()), contextlib.redirect_stdout(io.StringIO()):
            remaining = repeat_once([Failure("t", output, repeat) for output in outputs])
        self.assertEqual(len(remaining) + repeat.call_count, len(outputs))
        return repeat.call_count

    def test_no_crash_or_race_is_repeated(self):
        for line in (
            "=== VALKEY BUG REPORT START: Cut & paste starting from here ===",
            "# <lock> redis-lock: a bug, the command is given up: panicked",
            'left: Error("ERR internal error, see the log of the server")',
            "the server ended with exit status: 1 during the test",
            "thread 'main' (7) panicked at cli/src/run/mod.rs:1:1:",
            "thread 'tokio-runtime-worker' panicked at src/lease/held.rs:1:1:",
            "process didn't exit successfully (signal: 6, SIGABRT: process abort signal)",
            "RuntimeError: exit status 139 of",
            "ExitStatus(unix_wait_status(139))",
            "EOFError: the driver ended",
            "RuntimeError: the command was ended because it hung after 1800 s:",
            "WARNING: DATA RACE",
            "panic: runtime error: invalid memory address or nil pointer dereference",
            "fatal error: concurrent map writes",
            "Fatal Python error: Aborted",
            "[ERROR] The forked VM terminated without properly saying goodbye.",
            "FATAL ERROR: Reached heap limit Allocation failed",
        ):
            with self.subTest(line):
                self.assertEqual(self.repeats(f"before\n{line}\nafter"), 0)

    def test_a_timeout_in_the_test_kit_is_no_crash(self):
        self.assertEqual(self.repeats("thread 't' panicked at crates/testkit/src/wait.rs:1:1:"), 1)

    def test_a_flood_of_failures_is_not_repeated(self):
        self.assertEqual(self.repeats(*["late"] * MOST_REPEATS), MOST_REPEATS)
        self.assertEqual(self.repeats(*["late"] * (MOST_REPEATS + 1)), 0)
