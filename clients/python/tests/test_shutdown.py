"""What "Shut down" in the README says about threads that outlive the main one."""

import os
import pathlib
import subprocess
import sys

import pytest

from testkit import Server

PACKAGE = pathlib.Path(__file__).parents[1]


@pytest.mark.parametrize("main_thread", ["join", "end"])
def test_a_threads_first_lock_is_renewed(server: Server, main_thread: str) -> None:
    done = subprocess.run(
        [sys.executable, PACKAGE / "tests/programs/outlives_main.py", main_thread],
        env={**os.environ, "PORT": str(server.port), "PYTHONPATH": str(PACKAGE)},
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    assert done.stdout == "renewed\n", done.stderr
