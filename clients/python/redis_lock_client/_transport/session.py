"""The transport, subscriber and scheduler that the locks of a process share.

redis-py gives no notice when a client is closed. So all clients with the same settings share one
session, which closes whatever is idle: a client per call leaves nothing behind.
"""

import os
import weakref
from collections.abc import Callable, Hashable
from typing import ClassVar

from .._adapter.borrowed import may_change_keys, must_borrow
from .._adapter.library import Client, Library, library_of
from .._adapter.quorum import Quorum
from .._adapter.topology import destination_of, topology_of
from .._protocol.commands import Holder, Name, QuorumHolder
from .._runtime.base import Runtime
from .coordinators import Coordinators
from .local_queue import LocalQueue
from .scheduler import Scheduler
from .subscriber import Subscriber
from .transport import Transport
from .warnings import Warnings

# Longer than the renewal interval of the default lease.
CONNECTION_IDLE = 12.0
SWEEP_INTERVAL = 3.0


class Session:
    transport: Transport | Coordinators
    may_change_keys = False
    _holder_class: ClassVar[type[Holder]] = Holder

    def __init__(self, runtime: Runtime, library: Library, encode: Callable[[Name], bytes]) -> None:
        self.runtime = runtime
        self.library = library
        self.encode = encode
        self.scheduler = Scheduler(runtime)
        self.warnings = Warnings(runtime)
        self._pid = os.getpid()
        self._is_sweep_planned = False
        runtime.at_shutdown(self.transport.close_idle)

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child, which must not touch its parent's session."""
        return self._pid != os.getpid()

    def holder(self, key: Name, owner: Name = b"", ttl_ms: int = 0) -> Holder:
        return self._holder_class(self.encode(key), self.encode(owner), ttl_ms, key)

    async def close_unused(self, deadline: float) -> None:
        await self._close_idle(0.0)

    async def _close_idle(self, seconds: float) -> None:
        await self.transport.close_idle(seconds)

    def _plan_sweep(self) -> None:
        if not self._is_sweep_planned:
            self._is_sweep_planned = True
            self.runtime.call_later(SWEEP_INTERVAL, lambda: self.runtime.start(self._sweep))

    async def _sweep(self) -> None:
        self._is_sweep_planned = False
        await self._close_idle(CONNECTION_IDLE)
        if self.transport.has_connections:
            self._plan_sweep()


class ServerSession(Session):
    """To a single server, the primary under Sentinel, or a cluster."""

    transport: Transport

    def __init__(self, runtime: Runtime, library: Library, client: Client, borrows: bool) -> None:
        topology = topology_of(runtime, library, client, borrows)
        self.transport = Transport(runtime, topology, on_use=self._plan_sweep)
        self.subscriber = Subscriber(runtime, topology, self.transport)
        self.may_change_keys = borrows and may_change_keys(library, client)
        super().__init__(runtime, library, topology.encode)

    async def close_unused(self, deadline: float) -> None:
        await self.subscriber.stop_if_unused(deadline)
        await super().close_unused(deadline)

    async def _close_idle(self, seconds: float) -> None:
        # The server takes a closed connection for the death of the waiters that last used it.
        if not self.subscriber.has_waiters:
            await super()._close_idle(seconds)


class QuorumSession(Session):
    transport: Coordinators
    _holder_class = QuorumHolder

    def __init__(self, runtime: Runtime, library: Library, quorum: Quorum) -> None:
        # Never borrowed: a client's own retry would find the lock that its first attempt took.
        topologies = [
            topology_of(runtime, library, client, borrows=False) for client in quorum.coordinators
        ]
        self.transport = Coordinators(runtime, topologies, on_use=self._plan_sweep)
        self.local_queues: dict[bytes, LocalQueue] = {}
        super().__init__(runtime, library, topologies[0].encode)


# A session lives for as long as a lease, a waiter or its next sweep refers to it.
_servers: weakref.WeakValueDictionary[Hashable, ServerSession] = weakref.WeakValueDictionary()
_quorums: weakref.WeakValueDictionary[Hashable, QuorumSession] = weakref.WeakValueDictionary()


def session_of(client: Client | Quorum, runtime: type[Runtime]) -> ServerSession | QuorumSession:
    if not isinstance(client, Quorum):
        return server_session_of(client, runtime)
    library = client.library(runtime.is_async)
    destinations = (destination_of(library, each) for each in client.coordinators)
    key = (os.getpid(), runtime.domain(), *destinations)
    return _quorums.get(key) or _quorums.setdefault(key, QuorumSession(runtime(), library, client))


def server_session_of(
    client: Client, runtime: type[Runtime], may_borrow: bool = True
) -> ServerSession:
    library = library_of(client, runtime.is_async)
    borrows = may_borrow and must_borrow(library, client)
    key = (
        os.getpid(),
        runtime.domain(),
        id(client) if borrows else destination_of(library, client),
    )
    return _servers.get(key) or _servers.setdefault(
        key, ServerSession(runtime(), library, client, borrows)
    )
