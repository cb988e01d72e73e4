"""Tests that tracers leave the package on its own connections, and other wrappers get every
request.
"""

import functools
import threading
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import wrapt
from sentry_sdk.integrations.redis._sync_common import patch_redis_client
from sentry_sdk.integrations.redis.modules.queries import _set_db_data

from redis_lock_client import Lock
from testkit import Proxy, wait_until


def passes_on(wrapped, _instance, arguments, options):
    return wrapped(*arguments, **options)


def adds_prefix(wrapped, _instance, arguments, options):
    return wrapped(arguments[0], "shop:" + arguments[1], *arguments[2:], **options)


def of_module(name, function=passes_on):
    return types.FunctionType(function.__code__, {"__name__": name})


def wrap(kind, name, wrapper):
    setattr(kind, name, wrapt.FunctionWrapper(inherited(kind, name), wrapper))


def inherited(kind, name):
    return next(vars(base)[name] for base in kind.__mro__ if name in vars(base))


def sentry(client):
    patch_redis_client(type(client), False, _set_db_data)


def opentelemetry(client):
    from opentelemetry.instrumentation.redis import RedisInstrumentor
    from opentelemetry.trace import NoOpTracerProvider

    RedisInstrumentor.instrument_client(client, tracer_provider=NoOpTracerProvider())


# These three functions imitate how ddtrace 4.18, newrelic 14.1 and elastic-apm 6.26 wrap a client.
def datadog(client):
    wrap(type(client), "execute_command", of_module("ddtrace.contrib.internal.redis.patch"))


def new_relic(client):
    kind = client.connection_pool.connection_class
    wrap(kind, "send_command", of_module("newrelic.hooks.datastore_redis"))


def elastic(client):
    def call(_self, wrapped, _instance, arguments, options):
        return wrapped(*arguments, **options)

    method = types.MethodType(of_module("elasticapm.instrumentation.packages.base", call), object())
    wrap(type(client), "execute_command", functools.partial(method))


@pytest.fixture
def client(server):
    """A client whose class and connection class are new subclasses, which a test may patch."""
    connection = type("Connection", (redis.Connection,), {})
    pool = redis.BlockingConnectionPool(
        port=server.port, max_connections=2, timeout=0.1, connection_class=connection
    )
    return type("Redis", (redis.Redis,), {})(connection_pool=pool)


@pytest.mark.parametrize(
    "tracers",
    [
        [sentry],
        [opentelemetry],
        [datadog],
        [new_relic],
        [elastic],
        [datadog, sentry, opentelemetry],
    ],
    ids=lambda tracers: "+".join(each.__name__ for each in tracers),
)
def test_a_traced_client_locks_while_its_pool_is_empty(server, client, tracers):
    taken = [client.connection_pool.get_connection() for _ in range(2)]
    for trace in tracers:
        trace(client)
    with Lock(client, "k", wait=0) as lock:
        assert server.lock("k")["token"] == lock.token
    for connection in taken:
        client.connection_pool.release(connection)


@pytest.mark.parametrize("trace", [sentry, opentelemetry, datadog])
@pytest.mark.parametrize("order", [1, -1], ids=["beneath", "above"])
def test_a_tracer_hides_no_prefix(server, client, trace, order):
    for patch in [lambda _: wrap(type(client), "execute_command", adds_prefix), trace][::order]:
        patch(client)
    # OpenTelemetry patches the instance, and so keeps calling the method from before the class got
    # its prefix.
    key = "k" if (trace, order) == (opentelemetry, -1) else "shop:k"
    client.set("k:probe", 1)
    assert server.call("EXISTS", f"{key}:probe")
    with Lock(client, "k"):
        assert server.call("EXISTS", key)


class Prefixing(redis.Redis):
    prefix = "shop:"

    def execute_command(self, name, key, *arguments, **options):
        return super().execute_command(name, self.prefix + key, *arguments, **options)


def test_a_prefixing_client_per_request_leaves_no_thread_or_connection(server):
    pool, before = redis.ConnectionPool(port=server.port), threading.active_count()
    for number in range(60):
        client = Prefixing(connection_pool=pool) if number % 2 else Prefixing(port=server.port)
        client.prefix = f"{number}:"
        server.call("LOCK.ACQUIRE", f"{number}:k", "other", 5)
        with client, Lock(client, "k") as lock:
            assert server.lock(f"{number}:k")["token"] == lock.token
    # The two kinds of client differ in their settings, so each has its timers and its subscriber.
    assert threading.active_count() <= before + 2 * 6
    wait_until("they close", lambda: int(server.info("clients")["connected_clients"]) <= 4, 5)


def test_a_prefixing_client_renews_side_by_side(server):
    """If the locks were renewed one at a time, a round would take twice as long as the lease."""
    proxy = Proxy(server)
    try:
        client = Prefixing(port=proxy.port)
        locks = [Lock(client, str(number), ttl=6) for number in range(60)]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(Lock.acquire, locks))
        proxy.delay = 0.1
        wait_until("the first lease is over", lambda: server.lock("shop:59")["age"] > 6000)
        proxy.delay = 0
        assert all(lock.release() for lock in locks)
    finally:
        proxy.stop()
