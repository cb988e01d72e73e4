"""Calls that keep the GIL, which the thread for renewals needs too."""

import ctypes
import pathlib
import subprocess
import sys

import pytest

from redis_lock_client import Lock, LockLost

REFERENCE = pathlib.Path(__file__).resolve().parents[1] / "REFERENCE.md"


def keep_the_gil(seconds):
    # Unlike CDLL, PyDLL does not release the GIL during a call.
    ctypes.PyDLL(None).usleep(int(seconds * 1_000_000))


def test_a_call_in_another_process_outlasts_the_ttl_and_keeps_the_lock(client):
    assert "Run such work in another process" in REFERENCE.read_text()
    work = "import ctypes; ctypes.PyDLL(None).usleep(7_000_000)"
    with Lock(client, "k", ttl=6):
        subprocess.run([sys.executable, "-c", work], check=True, timeout=60)
        assert client.exists("k")


def test_a_call_that_outlasts_the_ttl_loses_the_lock_with_an_error(client):
    with pytest.raises(LockLost), Lock(client, "k", ttl=1):
        keep_the_gil(1.5)
