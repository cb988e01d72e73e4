"""The transport, subscriber and scheduler that the locks of a process share.

redis-py gives no notice when a client is closed. So all clients with the same settings share one
link, which closes whatever is idle: a client per call leaves nothing behind.
"""

import os
import weakref
from collections.abc import Hashable

from ._library import Client, Library, library_of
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
    def __init__(self, runtime: Runtime, library: Library, client: Client) -> None:
        self.runtime = runtime
        self.library = library
        self.topology = topology_of(runtime, library, client)
        self.transport = Transport(runtime, self.topology, on_use=self._plan_sweep)
        self.subscriber = Subscriber(runtime, self.topology, self.transport)
        self.scheduler = Scheduler(runtime)
        self.warnings = Warnings(runtime)
        self._pid = os.getpid()
        self._is_sweep_planned = False
        runtime.at_shutdown(self.transport.close_idle)

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child, which must not touch its parent's link."""
        return self._pid != os.getpid()

    async def close_idle(self, seconds: float = 0.0) -> None:
        # The server takes a closed connection for the death of the waiters that last used it.
        if not self.subscriber.has_waiters:
            await self.transport.close_idle(seconds)

    def _plan_sweep(self) -> None:
        if not self._is_sweep_planned:
            self._is_sweep_planned = True
            self.runtime.call_later(SWEEP_INTERVAL, lambda: self.runtime.start(self._sweep))

    async def _sweep(self) -> None:
        self._is_sweep_planned = False
        await self.close_idle(CONNECTION_IDLE)
        if self.transport.has_connections:
            self._plan_sweep()


# A link lives for as long as a lease, a waiter or its next sweep refers to it.
_links: weakref.WeakValueDictionary[Hashable, Link] = weakref.WeakValueDictionary()


def link_of(client: Client, runtime: type[Runtime]) -> Link:
    library = library_of(client, runtime.is_async)
    key = (os.getpid(), runtime.domain(), destination_of(library, client))
    return _links.get(key) or _links.setdefault(key, Link(runtime(), library, client))
