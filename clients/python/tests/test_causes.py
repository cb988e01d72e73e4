"""An error names its cause, also when the call's time ends before an attempt does."""

import asyncio
import socket

import pytest
import redis
import redis.asyncio
from redis.asyncio.retry import Retry
from redis.backoff import ConstantBackoff

from redis_lock_client import AsyncLock, Lock, Quorum
from redis_lock_client._adapter.library import Library
from testkit.server import temporary
from testkit.tls import TlsServer


def attempt(kind, port, call="try_acquire", wait=0, **options):
    """Calls a method of a new lock.

    `kind` selects threads or asyncio, and an own or borrowed connection.
    """
    module = redis.asyncio if "asyncio" in kind else redis
    client = module.Redis(host="127.0.0.1", port=port, **options)
    if "borrowed" in kind:
        execute = client.execute_command
        client.execute_command = lambda *words: execute(*words)
    client = Quorum([client]) if "quorum" in kind else client

    async def main():
        await getattr(AsyncLock(client, "k", wait=wait), call)()

    if "asyncio" in kind:
        asyncio.run(main())
    else:
        getattr(Lock(client, "k", wait=wait), call)()


@pytest.fixture
def silent_port():
    """A port that never answers, like a server without TLS that takes a handshake for an incomplete
    command.
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]


@pytest.mark.parametrize("kind", ["threads", "asyncio", "borrowed asyncio", "quorum"])
def test_tls_against_a_plain_port_is_named(silent_port, kind):
    with pytest.raises(redis.TimeoutError, match="this port uses TLS") as failure:
        attempt(kind, silent_port, ssl=True)
    assert "no reply" not in str(failure.value)


def test_a_timeout_carries_the_last_failure(silent_port):
    with pytest.raises(redis.TimeoutError, match="acquiring 'k': Timeout reading") as failure:
        attempt("threads", silent_port, wait=2.5)
    assert isinstance(failure.value.__cause__, redis.TimeoutError)


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
def test_a_server_that_wants_a_certificate_is_not_silent(kind):
    with temporary(TlsServer) as server:
        server.call("CONFIG", "SET", "tls-auth-clients", "yes")
        with pytest.raises(redis.ConnectionError):
            attempt(kind, server.tls_port, ssl=True, ssl_ca_certs=server.tls_ca)


def test_silence_after_a_handshake_is_not_blamed_on_tls():
    with temporary(TlsServer) as server:
        server.call("CLIENT", "PAUSE", 5000, "WRITE")
        options = {"ssl": True, "ssl_ca_certs": server.tls_ca, "password": server.password}
        with pytest.raises(redis.TimeoutError, match="no reply"):
            attempt("threads", server.tls_port, wait=0.5, **options)


def test_a_full_node_of_a_cluster_is_tried_again():
    error = redis.ResponseError("max number of clients + cluster connections reached")
    assert Library("redis", is_async=False).is_transient(error)


@pytest.mark.parametrize("kind", ["quorum", "asyncio quorum"])
def test_a_full_coordinator_that_answers_the_login_is_no_wrong_password(server, kind):
    server.call("CONFIG", "SET", "requirepass", "secret")
    server.call("CONFIG", "SET", "maxclients", 1)
    with pytest.raises(redis.ConnectionError) as failure:
        attempt(kind, server.port, password="secret")
    assert Library("redis", is_async=False).is_transient(failure.value)


def test_a_borrowed_client_that_retries_a_wrong_password_names_it(server):
    server.call("CONFIG", "SET", "requirepass", "right")
    # The first back-off outlasts an attempt.
    retry = Retry(ConstantBackoff(60), 1)
    with pytest.raises(redis.AuthenticationError):
        attempt("borrowed asyncio", server.port, wait=20, password="wrong", retry=retry)


def test_a_timeout_is_not_blamed_on_an_error_that_the_application_is_handling(silent_port):
    try:
        raise redis.AuthenticationError("of another server")
    except redis.AuthenticationError:
        with pytest.raises(redis.TimeoutError):
            attempt("borrowed asyncio", silent_port, wait=2.5)
