"""Clients that name a RESP3 parser, although the package's own connections speak RESP2."""

import asyncio
import importlib
from collections.abc import Iterator
from typing import Any

import pytest

from redis_lock_client import AsyncLock, Lock
from testkit import TIMEOUT_S, Sentinel, Server, flavours, temporary, wait_until

HOST = "127.0.0.1"


class Api:
    """The blocking or the asyncio half of a Redis library."""

    def __init__(self, name: str) -> None:
        self.module = importlib.import_module(name)
        self.is_async = name.endswith("asyncio")
        self.title = name.partition(".")[0].title()
        self.lock: Any = AsyncLock if self.is_async else Lock
        parser = "_AsyncRESP3Parser" if self.is_async else "_RESP3Parser"
        self.parser = getattr(self.module.connection, parser)
        self.parser_subclass = type("Parser", (self.parser,), {})

    def client(self, server: Server, **options: object) -> Any:
        pool = self.module.ConnectionPool(host=HOST, port=server.port, protocol=3, **options)
        return getattr(self.module, self.title)(connection_pool=pool)

    def connection_class(self, **forced: object) -> type:
        def initialize(connection: object, **options: object) -> None:
            self.module.Connection.__init__(connection, **options | forced)

        return type("Connection", (self.module.Connection,), {"__init__": initialize})

    async def call(self, method: Any, *arguments: object) -> Any:
        if self.is_async:
            return await method(*arguments)
        return await asyncio.to_thread(method, *arguments)


@pytest.fixture(params=["redis", "redis.asyncio", "valkey", "valkey.asyncio"])
def api(request: pytest.FixtureRequest) -> Api:
    return Api(request.param)


@pytest.fixture(scope="module")
def sentinel() -> Iterator[Sentinel]:
    with temporary(Sentinel) as sentinel:
        yield sentinel


@pytest.fixture(scope="module")
def cluster_node() -> Iterator[Server]:
    as_node = flavours.cluster_options(flavours.DEFAULT)
    with temporary(Server, *as_node, "--cluster-announce-ip", HOST) as node:
        node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until("the cluster is up", lambda: b"cluster_state:ok" in node.call("CLUSTER", "INFO"))
        yield node


def check_busy_lock(api: Api, client: Any, server: Server) -> None:
    async def main() -> None:
        server.call("DEL", "k")
        server.call("LOCK.ACQUIRE", "k", "other", 600_000)
        assert await api.call(api.lock(client, "k", failover_timeout=10).try_acquire) is False

        lock = api.lock(client, "k", wait=TIMEOUT_S)
        waiter = asyncio.create_task(api.call(lock.acquire))
        await asyncio.to_thread(wait_until, "the waiter has queued", lambda: server.waited("k"))
        server.call("LOCK.RELEASE", "k", "other")
        assert await waiter
        assert await api.call(lock.guard, "GET", "{k}:missing") is None
        assert await api.call(lock.release)

    asyncio.run(main())


def test_a_busy_lock_with_the_resp3_parser(api: Api, server: Server) -> None:
    check_busy_lock(api, api.client(server, parser_class=api.parser), server)


def test_a_busy_lock_with_a_subclass_of_the_resp3_parser(api: Api, server: Server) -> None:
    check_busy_lock(api, api.client(server, parser_class=api.parser_subclass), server)


def test_a_busy_lock_under_sentinel(api: Api, sentinel: Sentinel) -> None:
    manager = api.module.Sentinel([], protocol=3, parser_class=api.parser_subclass)
    manager.sentinels = [api.client(sentinel, parser_class=api.parser_subclass)]
    check_busy_lock(api, manager.master_for("main"), sentinel.primary)


def test_a_busy_lock_in_a_cluster(api: Api, cluster_node: Server) -> None:
    def set_parser(connection: Any) -> None:
        connection.set_parser(api.parser_subclass)
        connection.on_connect()

    # The cluster clients take no `parser_class`, and only the blocking ones take a callback.
    kind = getattr(api.module, f"{api.title}Cluster")
    if api.is_async:
        client = kind(HOST, cluster_node.port, protocol=3)
        for node in client.nodes_manager.startup_nodes.values():
            node.connection_kwargs["parser_class"] = api.parser_subclass
    else:
        callback = {f"{api.title.lower()}_connect_func": set_parser}
        client = kind(HOST, cluster_node.port, protocol=3, **callback)
    check_busy_lock(api, client, cluster_node)


def test_a_busy_lock_if_the_connection_class_names_the_parser(api: Api, server: Server) -> None:
    connection_class = api.connection_class(parser_class=api.parser_subclass)
    check_busy_lock(api, api.client(server, connection_class=connection_class), server)


@pytest.mark.parametrize("library", ["redis", "valkey"])
def test_a_busy_lock_if_a_callback_switches_to_resp3(library: str, server: Server) -> None:
    def switch(connection: Any) -> None:
        connection.on_connect()
        connection.send_command("HELLO", 3)
        connection.read_response()

    api = Api(library)
    client = api.client(server, parser_class=api.parser, **{f"{library}_connect_func": switch})
    check_busy_lock(api, client, server)


def test_the_default_parser_costs_no_hello(api: Api, server: Server) -> None:
    server.call("CONFIG", "RESETSTAT")
    check_busy_lock(api, api.client(server), server)
    assert b"cmdstat_hello" not in server.call("INFO", "commandstats")


@pytest.mark.parametrize("forced", [{}, {"protocol": 3}], ids=["resp2", "resp3"])
def test_a_parser_keeps_its_error_classes(api: Api, server: Server, forced: dict[str, int]) -> None:
    wrong_type = type("WrongType", (api.module.ResponseError,), {})
    classes = api.parser.EXCEPTION_CLASSES | {"WRONGTYPE": wrong_type}
    parser = type("Parser", (api.parser,), {"EXCEPTION_CLASSES": classes})
    connection_class = api.connection_class(**forced)
    lock = api.lock(api.client(server, parser_class=parser, connection_class=connection_class), "k")
    server.call("RPUSH", "list", "item")

    async def main() -> None:
        await api.call(lock.acquire)
        assert await api.call(lock.guard, "GET", "missing") is None
        with pytest.raises(wrong_type):
            await api.call(lock.guard, "GET", "list")
        await api.call(lock.release)

    asyncio.run(main())
