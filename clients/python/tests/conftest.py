"""A server with the module for each test; the conformance suite knows how to start it."""

import pathlib
import sys

import pytest
import redis

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "conformance"))
from servers import Server  # noqa: E402


@pytest.fixture
def server(tmp_path):
    server = Server(tmp_path / "server")
    yield server
    server.stop()


@pytest.fixture
def client(server):
    with redis.Redis(port=server.port) as client:
        yield client
