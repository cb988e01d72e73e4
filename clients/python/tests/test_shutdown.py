"""What "Shut down" in the README says about threads that outlive the main one."""

import os
import pathlib
import subprocess
import sys

import pytest

from testkit import Server

PACKAGE = pathlib.Path(__file__).parents[1]
STARTS_NO_LATE_THREADS = (3, 12, 0) <= sys.version_info[:3] <= (3, 12, 2)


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
    is_lost = STARTS_NO_LATE_THREADS and main_thread == "end"
    assert done.stdout == ("lost\n" if is_lost else "renewed\n"), done.stderr
