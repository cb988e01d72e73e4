"""Runs one of the Python runners on a test that fails at its first attempt.

usage: planted.py RUNNER HOW FILE

FILE gets a line for each attempt. HOW is a key of FIRST_ATTEMPTS, or `always`.
"""

import contextlib
import signal
import sys
import traceback
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from testkit import ROOT, Server, temporary
from testkit.repeats import Raised


def fail_a_check(_start):
    raise AssertionError("planted failure")


def fail_the_set_up(start):
    start("--no-such-setting", "planted")


def crash_the_server(start):
    server = start("--enable-debug-command", "yes", "--crash-memcheck-enabled", "no")
    server.call("DEBUG", "SEGFAULT")


def kill_the_server_in_silence(start):
    server = start("--crash-log-enabled", "no")
    server.process.send_signal(signal.SIGSEGV)
    server.process.wait()
    server.call("PING")


def exit_from_the_test(_start):
    sys.exit("planted exit")


def fail_after_an_expected_refusal(start):
    try:
        fail_the_set_up(start)
    except RuntimeError as error:
        raise AssertionError("planted failure") from error


FIRST_ATTEMPTS = {
    "check": fail_a_check,
    "set-up": fail_the_set_up,
    "crash": crash_the_server,
    "silent crash": kill_the_server_in_silence,
    "exit": exit_from_the_test,
    "check after a refusal": fail_after_an_expected_refusal,
}


def attempt(how, attempts, start):
    is_first = not attempts.exists()
    with attempts.open("a") as file:
        print("attempt", file=file)
    if how == "always":
        fail_a_check(start)
    elif is_first:
        FIRST_ATTEMPTS[how](start)


def attempt_with_temporary_servers(how, attempts):
    with contextlib.ExitStack() as stack:
        attempt(how, attempts, lambda *it: stack.enter_context(temporary(Server, *it)))


def run_scenario(topic, how, attempts, **declared):
    sys.path.insert(0, str(ROOT / "clients/conformance"))
    import run
    from scenarios.registry import scenario

    def planted(trial):
        attempt(how, attempts, trial.server)

    planted.__module__ = f"scenarios.{topic}"
    scenario(**declared)(planted)
    sys.argv[1:] = ["python:threads@newest", "--only", "planted", "--skip", "build"]
    run.main()


def runbook_case(how, attempts, _case):
    try:
        attempt_with_temporary_servers(how, attempts)
    except Exception as error:
        return Raised.of(error)
    return None


def run_runbook(how, attempts):
    sys.path.insert(0, str(ROOT / "tests/runbooks"))
    from workers import run_cases

    run_cases(partial(runbook_case, how, attempts), ["planted"], str, 1)


def run_partition(how, attempts):
    """The history runs in this process, with a layout that needs no namespaces."""
    sys.path.insert(0, str(ROOT / "tests/partitions"))
    import history

    import run

    def layout(_home, _seed, _is_short):
        if how == "set-up":
            attempt_with_temporary_servers(how, attempts)
        yield SimpleNamespace(load=SimpleNamespace(holds=list))
        if how != "set-up":
            attempt_with_temporary_servers(how, attempts)

    def run_here(_script, _name, *arguments):
        try:
            history.main(attempts.parent, *arguments)
        except SystemExit as verdict:
            status, story = 1, str(verdict)
        except Exception:
            status, story = 1, traceback.format_exc()
        else:
            status, story = 0, "passed"
        (attempts.parent / "story").write_text(story)
        return status, attempts.parent

    history.LAYOUTS["quorum3"] = layout
    history.checker.violations = lambda _holds: []
    run.sandbox.SCRATCH = attempts.parent / "scratch"
    run.sandbox.prepare = run.checker.build = lambda: None
    run.sandbox.run = run_here
    sys.argv[1:] = ["--sample", "--layouts", "quorum3"]
    run.main()


RUNNERS = {
    "scenario": partial(run_scenario, "waiting"),
    "exclusion": partial(run_scenario, "exclusion"),
    "loss": partial(run_scenario, "loss"),
    "safety": partial(run_scenario, "sharing", safety=True),
    "runbook": run_runbook,
    "partition": run_partition,
}

if __name__ == "__main__":
    runner, how, file = sys.argv[1:]
    RUNNERS[runner](how, Path(file))
