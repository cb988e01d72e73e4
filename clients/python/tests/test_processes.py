"""Whole programs: forks, gevent, Celery, and the end of the interpreter."""

import contextlib
import os
import pathlib
import signal
import subprocess
import sys

import pytest

from testkit import MODULE, Server, wait_until

PACKAGE = pathlib.Path(__file__).parents[1]
PROGRAMS = PACKAGE / "tests/programs"


def environment(server):
    return {**os.environ, "PORT": str(server.port), "PYTHONPATH": str(PACKAGE)}


@pytest.mark.parametrize(
    "name",
    [
        "forks",
        "without_fork",
        "gevent_late",
        "gevent_killed",
        "at_exit",
        "loop_ends",
        "exit_in_handler",
    ],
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


def finalizer_at_exit(server, *arguments):
    return subprocess.Popen(
        [sys.executable, PROGRAMS / "finalizer_at_exit.py", *arguments],
        env=environment(server),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def output_at_exit(program):
    with program:
        try:
            output = program.communicate(timeout=30)
        finally:
            program.kill()
    assert program.returncode == 0, output
    return output


@pytest.mark.parametrize(
    "case", ["server mutex", "memory mutex", "server connections", "server renewal"]
)
def test_a_finalizer_releases_without_the_threads_that_the_exit_has_stopped(server, case):
    assert output_at_exit(finalizer_at_exit(server, *case.split())) == ("", "")
    assert server.call("KEYS", "*") == []


def test_a_finalizer_does_not_wait_for_the_only_connection_of_a_stopped_thread(server):
    _, errors = output_at_exit(finalizer_at_exit(server, "single", "request"))
    assert "the exit has stopped a thread" in errors


def test_a_finalizer_does_not_wait_for_a_retry_that_no_timer_starts(server):
    program = finalizer_at_exit(server, "server", "outage")
    assert program.stdout.readline() == "held\n"
    server.crash()
    assert "ConnectionError" in output_at_exit(program)[1]


@pytest.fixture
def coordinators(server, tmp_path):
    server.call("LOCK.QUIET", "END")
    settings = "--quorum.nodes", f"127.0.0.1:{server.port}", "--quorum.node-timeout", 5000
    modules = [MODULE.with_name("libredis_quorum.so")]
    with contextlib.ExitStack() as stack:
        servers = []
        for name in "first", "second":
            servers.append(Server(tmp_path / name, *settings, modules=modules))
            stack.callback(servers[-1].stop)
        yield servers


@pytest.mark.parametrize("crashed", [1, 2])
def test_a_finalizer_tries_each_coordinator_once(server, coordinators, crashed):
    ports = [str(each.port) for each in coordinators]
    program = finalizer_at_exit(server, "quorum", "outage", *ports)
    assert program.stdout.readline() == "held\n"
    for coordinator in coordinators[:crashed]:
        coordinator.crash()
    _, errors = output_at_exit(program)
    assert ("ConnectionError" in errors) == (crashed == 2), errors
    assert server.call("EXISTS", "k") == (crashed == 2)


def test_a_finalizer_does_not_wait_for_a_quorums_lock(server, coordinators):
    program = finalizer_at_exit(server, "quorum", "wait", str(coordinators[0].port))
    assert "waiting on a quorum needs a worker thread" in output_at_exit(program)[1]
    assert server.call("KEYS", "*") == []


def test_a_listener_hears_exit_handlers_and_keeps_no_finalizer_from_releasing(server):
    heard, errors = output_at_exit(finalizer_at_exit(server, "server", "listener"))
    assert (heard, errors) == ("k granted\nhandler granted\nhandler released\n", "")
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
