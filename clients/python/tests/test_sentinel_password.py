"""No text of the package shows a Sentinel's password.

redis-py 6.3 to 7.3 puts that password into `MasterNotFoundError`. The long run has 6.4.
"""

import asyncio
import pprint
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
import redis.asyncio
from redis.asyncio.retry import Retry as AsyncRetry
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError
from rich.pretty import pretty_repr

from redis_lock_client import AsyncLock, HoldEnded, Lock, LockLost, add_listener, close
from redis_lock_client._protocol.replies import describe
from testkit import Sentinel, temporary, wait_until

PASSWORD = "swordfish"


@pytest.fixture(autouse=True)
def pools_print_their_passwords(monkeypatch):
    """Later versions of redis-py hide the password, which would make these tests pass anyway."""
    if "<REDACTED>" in repr(redis.ConnectionPool(password=PASSWORD)):
        for pool in (redis.ConnectionPool, redis.asyncio.ConnectionPool):
            monkeypatch.setattr(pool, "SENSITIVE_REPR_KEYS", frozenset())


def client_of(ports, kind="threads", password=PASSWORD):
    module, retry = (redis.asyncio, AsyncRetry) if "asyncio" in kind else (redis, Retry)
    options = {"password": password, "retry": retry(NoBackoff(), 0)}
    manager = module.Sentinel([("127.0.0.1", port) for port in ports], sentinel_kwargs=options)
    client = manager.master_for("main", retry=retry(NoBackoff(), 0))
    if "borrowed" in kind:
        execute = client.execute_command
        client.execute_command = lambda *words, **options: execute(*words, **options)
    return client


@pytest.fixture
def closed_ports():
    with socket.socket() as first, socket.socket() as second:
        first.bind(("127.0.0.1", 0))
        second.bind(("127.0.0.1", 0))
        yield [first.getsockname()[1], second.getsockname()[1]]


@pytest.mark.parametrize(
    "middle", ["", ",db=0,", ")>", ")>)>)> - Error(", "<a(<b(<c(", ",host=fish,port=1,", "\n", "锁"]
)
def test_describe_keeps_each_sentinels_error_but_no_part_of_the_password(closed_ports, middle):
    password = f"sword{middle}fish"
    with pytest.raises(MasterNotFoundError) as failure:
        client_of(closed_ports, password=password).ping()
    assert password in str(failure.value)
    text = describe(failure.value)
    assert "sword" not in text and "fish" not in text
    assert text.startswith("MasterNotFoundError: No master found for 'main'")
    assert text.count("Connection refused") == 2


@pytest.mark.parametrize("kind", ["threads", "asyncio", "borrowed threads", "borrowed asyncio"])
def test_a_waiters_warning_names_a_sentinel_without_its_password(closed_ports, kind, caplog):
    client = client_of(closed_ports, kind)

    def wait_for_warning():
        wait_until("the warning is logged", lambda: "cannot reach the server" in caplog.text)

    async def main():
        waiter = asyncio.create_task(AsyncLock(client, "k").acquire())
        await asyncio.to_thread(wait_for_warning)
        waiter.cancel()

    if "asyncio" in kind:
        asyncio.run(main())
    else:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(Lock(client, "k", wait=60).acquire)
            wait_for_warning()
            close(client)
    assert any(f"127.0.0.1:{port} - " in caplog.text for port in closed_ports)
    assert "Error 111" in caplog.text
    assert PASSWORD not in caplog.text


def test_the_event_of_a_failed_acquisition_prints_without_the_password(
    closed_ports, request, monkeypatch
):
    # The errors of later versions omit their text from `repr`.
    monkeypatch.setattr(MasterNotFoundError, "__repr__", Exception.__repr__)
    events = []
    request.addfinalizer(add_listener(events.append))
    with pytest.raises(MasterNotFoundError, match=PASSWORD):
        Lock(client_of(closed_ports), "k", failover_timeout=2).try_acquire()
    [event] = events
    assert str(event).startswith("AcquisitionEnded(key='k', outcome='error', seconds=")
    for text in (str(event), pprint.pformat(event), pretty_repr(event)):
        assert "Connection refused" in text
        assert PASSWORD not in text


def test_the_warning_event_and_error_of_a_loss_hide_the_password(request, caplog):
    events = []
    request.addfinalizer(add_listener(events.append))
    with temporary(Sentinel) as sentinel:
        sentinel.call("ACL", "SETUSER", "default", f">{PASSWORD}")
        with pytest.raises(LockLost) as loss, Lock(client_of([sentinel.port]), "k", ttl=3):
            sentinel.crash()
            sentinel.primary.crash()
            wait_until("the lock is lost", lambda: isinstance(events[-1], HoldEnded))
    wait_until("the warning is logged", lambda: "was lost" in caplog.text)
    assert PASSWORD in str(loss.value.__cause__)
    for text in (str(loss.value), events[-1].cause, caplog.text):
        assert "No master found" in text
        assert PASSWORD not in text


PRINT_ODD_KEY = """
import sys
from redis_lock_client import AcquisitionEnded
from redis_lock_client._protocol.replies import describe

key = sys.argv[1] * (1_000_000 // len(sys.argv[1]))
assert describe(ValueError(key)) == f"ValueError: {key}"
assert str(AcquisitionEnded(key, "error", 0.0, None, ValueError(key))).count(key) == 2
"""


@pytest.mark.parametrize("part", ["<a(", "<a(<b(<c()>)>)>", ", <a(<b(<c(", "<a.b"])
def test_an_event_or_error_with_a_megabyte_key_that_resembles_a_client_prints_unchanged(part):
    # A slow match would hold the GIL for many minutes, so only another process can be bounded.
    command = [sys.executable, "-c", PRINT_ODD_KEY, part]
    subprocess.run(command, cwd=Path(__file__).parents[1], check=True, timeout=60)
