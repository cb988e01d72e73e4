"""Calls that keep the GIL, which the thread for renewals needs too."""

import ctypes
import pathlib

import pytest

from redis_lock_client import Lock, LockLost

REFERENCE = pathlib.Path(__file__).resolve().parents[1] / "REFERENCE.md"


def keep_the_gil(seconds):
    # Unlike CDLL, PyDLL does not release the GIL during a call.
    ctypes.PyDLL(None).usleep(int(seconds * 1_000_000))


def test_calls_below_a_thirtieth_of_the_ttl_keep_the_lock(client):
    assert "Keep each below a thirtieth of the `ttl`" in REFERENCE.read_text()
    with Lock(client, "k", ttl=10):
        for _ in range(40):
            keep_the_gil(0.32)
        assert client.exists("k")


def test_a_call_that_outlasts_the_ttl_loses_the_lock_with_an_error(client):
    with pytest.raises(LockLost), Lock(client, "k", ttl=1):
        keep_the_gil(1.5)
