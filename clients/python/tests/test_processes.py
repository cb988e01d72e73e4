"""Whole programs: forks, gevent, Celery, and the end of the interpreter."""

import os
import pathlib
import signal
import subprocess
import sys

import pytest

from testkit import wait_until

PACKAGE = pathlib.Path(__file__).parents[1]
PROGRAMS = PACKAGE / "tests/programs"


def environment(server):
    return {**os.environ, "PORT": str(server.port), "PYTHONPATH": str(PACKAGE)}


@pytest.mark.parametrize(
    "name", ["forks", "without_fork", "gevent_late", "at_exit", "loop_ends", "exit_in_handler"]
)
def test_program_ends_quietly_and_leaves_nothing(server, name):
    done = subprocess.run(
        [sys.executable, "-W", "error::ResourceWarning", PROGRAMS / f"{name}.py"],
        env=environment(server),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert server.call("KEYS", "*") == []


def test_a_forked_child_of_multiprocessing_waits_for_releases_in_the_background(server):
    forking = environment(server) | {"IN_CHILD": "1"}
    subprocess.run(
        [sys.executable, PROGRAMS / "exit_in_handler.py"], env=forking, timeout=30, check=True
    )
    assert server.call("KEYS", "*") == []


def test_an_exit_waits_only_briefly_for_releases_in_the_background(server):
    paused = environment(server) | {"PAUSE_MS": "600000", "LOCKS": "40"}
    # If the exit waited one second for each of the 40 locks, it would exceed this timeout.
    subprocess.run(
        [sys.executable, PROGRAMS / "exit_in_handler.py"], env=paused, timeout=30, check=True
    )


def test_celery_prefork_workers_exclude_each_other(server):
    worker = subprocess.Popen(
        [sys.executable, PROGRAMS / "celery_worker.py"],
        env=environment(server),
        start_new_session=True,
    )
    try:
        wait_until("all tasks are done", lambda: server.call("LLEN", "workers") == 12)
    finally:
        os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
    assert server.call("GET", "sold") == b"12"
    assert len(set(server.call("LRANGE", "workers", 0, -1))) > 1
