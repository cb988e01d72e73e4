"""The transport, subscriber and scheduler that the locks of a process share.

redis-py gives no notice when a client is closed. So all clients with the same settings share one
link, which closes whatever is idle: a client per call leaves nothing behind.
"""

import os
import weakref
from collections.abc import Callable, Hashable
from typing import ClassVar

from ._borrowed import may_change_keys, must_borrow
from ._coordinators import Coordinators, Quorum
from ._library import Client, Library, library_of
from ._line import Line
from ._protocol import Claim, Name, QuorumClaim
from ._runtime import Runtime
from ._scheduler import Scheduler
from ._subscriber import Subscriber
from ._topology import destination_of, topology_of
from ._transport import Transport
from ._warnings import Warnings

# Longer than the renewal interval of the default lease.
CONNECTION_IDLE = 12.0
SWEEP_INTERVAL = 3.0


class Link:
    transport: Transport | Coordinators
    may_change_keys = False
    _claim_class: ClassVar[type[Claim]] = Claim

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
        """Whether this process is a forked child, which must not touch its parent's link."""
        return self._pid != os.getpid()

    def claim(self, key: Name, owner: Name = b"", ttl_ms: int = 0) -> Claim:
        return self._claim_class(self.encode(key), self.encode(owner), ttl_ms, key)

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


class ServerLink(Link):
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


class QuorumLink(Link):
    transport: Coordinators
    _claim_class = QuorumClaim

    def __init__(self, runtime: Runtime, library: Library, quorum: Quorum) -> None:
        # Never borrowed: a client's own retry would find the lock that its first attempt took.
        topologies = [
            topology_of(runtime, library, client, borrows=False) for client in quorum.coordinators
        ]
        self.transport = Coordinators(runtime, topologies, on_use=self._plan_sweep)
        self.lines: dict[bytes, Line] = {}
        super().__init__(runtime, library, topologies[0].encode)


# A link lives for as long as a lease, a waiter or its next sweep refers to it.
_servers: weakref.WeakValueDictionary[Hashable, ServerLink] = weakref.WeakValueDictionary()
_quorums: weakref.WeakValueDictionary[Hashable, QuorumLink] = weakref.WeakValueDictionary()


def link_of(client: Client | Quorum, runtime: type[Runtime]) -> ServerLink | QuorumLink:
    if not isinstance(client, Quorum):
        return server_link_of(client, runtime)
    library = client.library(runtime.is_async)
    destinations = (destination_of(library, each) for each in client.coordinators)
    key = (os.getpid(), runtime.domain(), *destinations)
    return _quorums.get(key) or _quorums.setdefault(key, QuorumLink(runtime(), library, client))


def server_link_of(client: Client, runtime: type[Runtime], may_borrow: bool = True) -> ServerLink:
    library = library_of(client, runtime.is_async)
    borrows = may_borrow and must_borrow(library, client)
    key = (
        os.getpid(),
        runtime.domain(),
        id(client) if borrows else destination_of(library, client),
    )
    return _servers.get(key) or _servers.setdefault(
        key, ServerLink(runtime(), library, client, borrows)
    )
