"""Finds the server for a key: a single server, the primary under Sentinel, or a cluster node."""

import copy
import random
from collections.abc import Hashable
from typing import Any

from .._protocol.commands import Name
from .._runtime.base import CONNECT_STEPS, Runtime
from .borrowed import BorrowedClient, BorrowedConnection, SpareConnection
from .connection import (
    CONNECT_TIMEOUT,
    AsyncConnection,
    BlockingConnection,
    Connection,
    fingerprint,
    own_options,
)
from .internals import require
from .library import Library

Address = tuple[str, int]
Sender = Connection | BorrowedConnection | SpareConnection

# A placeholder address that means the host and port, or the socket file, in the client's options.
CONFIGURED: Address = ("", 0)

NO_TLS = "no TLS connection was established: check that the server runs and this port uses TLS"


class Topology:
    """The topology of a single server.

    After a failover its host name may lead to another server.
    """

    def __init__(self, runtime: Runtime, library: Library, pool: Any) -> None:
        self.library = library
        # Incremented when the primary may have changed. Connections from an earlier epoch are then
        # replaced.
        self.epoch = 0
        self._runtime = runtime
        self._connection_class = pool.connection_class
        self._options = own_options(runtime, pool.connection_kwargs)
        self._encoding: str = self._options.get("encoding", "utf-8")
        self._encoding_errors: str = self._options.get("encoding_errors", "strict")
        self._is_demoted = False
        self._uses_tls = library.uses_tls(pool.connection_class)
        # True while a TLS connection has not succeeded, so that a timeout can say so. A port
        # without TLS mistakes the handshake for an incomplete command, and never answers.
        self._awaits_tls = self._uses_tls

    def encode(self, name: Name) -> bytes:
        if not isinstance(name, str):
            if isinstance(name, (bytes, bytearray, memoryview)):
                return bytes(name)
            name = repr(name)
        return name.encode(self._encoding, self._encoding_errors)

    async def sender(self, address: Address, borrowed: BorrowedClient | None) -> Sender:
        """Returns a connection for a lane. Other clients of the same kind may use it too."""
        if borrowed and borrowed.is_thread_safe:
            return BorrowedConnection()
        connection = await self.connect(address)
        return SpareConnection(self.library, connection) if borrowed else connection

    async def connect(self, address: Address) -> Connection:
        options = self._options
        if address != CONFIGURED:
            options = options | {"host": address[0], "port": address[1]}
        kind = AsyncConnection if self._runtime.is_async else BlockingConnection
        connection = kind(self._runtime, self.library, self._connection_class(**options))
        self._awaits_tls = self._uses_tls
        try:
            await connection.open()
        except Exception as error:
            if self._uses_tls and self.library.is_timeout(error):
                raise self.library.timeout(f"timeout connecting: {NO_TLS}") from error
            raise
        self.note_contact()
        return connection

    def note_contact(self) -> None:
        self._awaits_tls = False

    def timeout(self, doing: str, last: Exception | None = None) -> Exception:
        """Builds the error for a call that ran out of time and had only timeouts."""
        reason = NO_TLS if self._awaits_tls else str(last or "") or "no reply from the server"
        error = self.library.timeout(f"timeout {doing}: {reason}")
        error.__cause__ = last
        return error

    def address_of(self, key: bytes) -> Address | None:
        """Returns the server for a key, or None if `look_up` has to run first."""
        return CONFIGURED

    def redirect(self, error: Exception, source: Address) -> Address | None:
        """The server that an error reply points to, if it is a redirection to follow."""
        return None

    def suspect(self, address: Address, error: Exception | None) -> None:
        """Notes that a server may no longer be a primary."""
        if error is not None and self.library.is_demotion(error):
            self._is_demoted = True

    async def look_up(self) -> None:
        if self._is_demoted:
            self._is_demoted = False
            self.epoch += 1


class SentinelTopology(Topology):
    def __init__(self, runtime: Runtime, library: Library, pool: Any) -> None:
        super().__init__(runtime, library, pool)
        # Use the plain connection class. The Sentinel-managed one would ask the Sentinels at each
        # connect, without a time limit.
        self._connection_class = next(
            base
            for base in pool.connection_class.__mro__
            if not issubclass(base, library.sentinel_connection)
        )
        self._service = require(pool, "service_name")
        self._manager = copy.copy(require(pool, "sentinel_manager"))
        self._sentinels = [self._own_client(each) for each in self._manager.sentinels]
        self._primary: Address | None = None
        self._is_confirmed = False

    def _own_client(self, sentinel: Any) -> Any:
        pool = sentinel.connection_pool
        options = own_options(self._runtime, pool.connection_kwargs)
        return self.library.client(
            connection_pool=self.library.pool(pool.connection_class, **options)
        )

    def address_of(self, key: bytes) -> Address | None:
        # Do not use an unconfirmed address: a former primary that comes back grants locks until
        # Sentinel demotes it.
        return self._primary if self._is_confirmed else None

    def suspect(self, address: Address, error: Exception | None) -> None:
        if address == self._primary:
            self._is_confirmed = False

    async def look_up(self) -> None:
        with self._runtime.refuse_waiting():
            primary = await self._discover()
        if primary != self._primary:
            self._primary = primary
            self.epoch += 1
        self._is_confirmed = True

    async def _discover(self) -> Address:
        """Asks one Sentinel at a time, so that each has a time limit of its own."""
        cause = self.library.unreachable("the client names no Sentinel")
        for sentinel in self._sentinels.copy():
            self._manager.sentinels = [sentinel]
            try:
                return await self._runtime.attempt(self._ask(), CONNECT_TIMEOUT, CONNECT_STEPS)
            except TimeoutError:
                cause = self.library.timeout("timeout waiting for a reply from Sentinel")
            except self.library.errors.ConnectionError as error:
                cause = error
            self._sentinels.append(self._sentinels.pop(0))
        raise cause

    async def _ask(self) -> Address:
        [sentinel] = self._manager.sentinels
        try:
            host, port = await self._runtime.result(self._manager.discover_master(self._service))
            return host, port
        finally:
            await self._runtime.result(sentinel.connection_pool.disconnect())


class ClusterTopology(Topology):
    """The topology of a cluster.

    It starts from the client's slot table but refreshes a table of its own, because the client's
    refresh can hang on a silent node.
    """

    def __init__(self, runtime: Runtime, library: Library, client: Any) -> None:
        self._client = client
        self._manager = require(client, "nodes_manager")
        for name in "nodes_cache", "startup_nodes", "slots_cache", "remap_host_port":
            require(self._manager, name)
        nodes = [*self._manager.nodes_cache.values(), *self._manager.startup_nodes.values()]
        if runtime.is_async:
            pool = nodes[0]
        else:
            clients = (require(node, f"{library.name}_connection") for node in nodes)
            pool = next(filter(None, clients)).connection_pool
        super().__init__(runtime, library, pool)
        self._seeds: set[Address] = {(node.host, int(node.port)) for node in nodes}
        self._nodes: set[Address] = set()
        self._suspects: set[Address] = set()
        self._slots: dict[int, Address] = {}

    def address_of(self, key: bytes) -> Address | None:
        slot = self._client.keyslot(key)
        if address := self._slots.get(slot):
            return address
        nodes = self._manager.slots_cache.get(slot)
        return (nodes[0].host, int(nodes[0].port)) if nodes else None

    def redirect(self, error: Exception, source: Address) -> Address | None:
        if not isinstance(error, self.library.errors.AskError):
            return None
        target = self._remap(error.host or source[0], error.port)
        if isinstance(error, self.library.errors.MovedError):
            self._slots[error.slot_id] = target
        return target

    def suspect(self, address: Address, error: Exception | None) -> None:
        self._suspects.add(address)

    async def look_up(self) -> None:
        nodes = list(self._nodes | self._seeds)
        random.shuffle(nodes)
        nodes.sort(key=lambda node: (node in self._suspects, node not in self._nodes))
        for node in nodes:
            try:
                await self._read_slots(node)
            except Exception:
                self._suspects.add(node)
                if node == nodes[-1]:
                    raise
            else:
                self._suspects.discard(node)
                return

    async def _read_slots(self, source: Address) -> None:
        connection = await self.connect(source)
        try:
            ranges = await connection.call("CLUSTER", "SLOTS")
        finally:
            await connection.close()
        nodes = set()
        for first, last, *servers in ranges:
            addresses = [
                self._remap(host.decode() if host else source[0], port)
                for host, port, *_ in servers
            ]
            nodes.update(addresses)
            self._slots.update(dict.fromkeys(range(first, last + 1), addresses[0]))
        self._nodes = nodes

    def _remap(self, host: str, port: int) -> Address:
        host, port = self._manager.remap_host_port(host, port)
        return host, int(port)


def _has_sentinels(library: Library, pool: object) -> bool:
    return library.sentinel_pool in pool.__class__.__mro__ or hasattr(pool, "sentinel_manager")


def topology_of(runtime: Runtime, library: Library, client: Any) -> Topology:
    if library.is_cluster(client):
        return ClusterTopology(runtime, library, client)
    if _has_sentinels(library, client.connection_pool):
        return SentinelTopology(runtime, library, client.connection_pool)
    return Topology(runtime, library, client.connection_pool)


def destination_of(library: Library, client: Any) -> Hashable:
    """Returns a key that is equal for clients that can share the package's connections."""
    if library.is_cluster(client):
        return id(require(client, "nodes_manager"))
    pool = client.connection_pool
    service: Hashable = None
    if _has_sentinels(library, pool):
        manager = require(pool, "sentinel_manager")
        sentinels = (each.connection_pool for each in manager.sentinels)
        service = require(pool, "service_name"), frozenset(map(fingerprint, sentinels))
    return pool.connection_class, fingerprint(pool), service
