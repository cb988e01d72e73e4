"""Tracks a client's acquisitions in progress, so that `close` can end them."""

import weakref

from .._adapter.library import pool_of
from .._errors import logger
from .._lease.events import wait_for_delivery
from .._protocol.constants import GRACE
from .._transport.session import Session, SessionSource
from .acquisition import Acquisition

POLL_INTERVAL = 0.01
STILL_PENDING = "lock events may be dropped: %d are still waiting for a slow listener"


class Waiters:
    def __init__(self) -> None:
        self.is_closed = False
        self._acquisitions: set[Acquisition] = set()

    def add(self, acquisition: Acquisition) -> None:
        acquisition.is_client_closed = lambda: self.is_closed
        self._acquisitions.add(acquisition)
        if self.is_closed:
            acquisition.close()

    def remove(self, acquisition: Acquisition) -> None:
        self._acquisitions.discard(acquisition)

    async def close(self, session: Session) -> None:
        deadline = session.runtime.now() + GRACE
        self.is_closed = True
        waiting = [each for each in self._acquisitions.copy() if not each.session.is_inherited]
        for acquisition in waiting:
            acquisition.close()
        if not session.can_wait():
            # This is a signal handler or finalizer that cannot wait. The waiters clean up by
            # themselves, and idle connections are closed later.
            return
        for acquisition in waiting:
            while not acquisition.is_settled and session.runtime.now() < deadline:
                await session.runtime.sleep(POLL_INTERVAL)
        await session.close_unused(deadline)
        if left := await wait_for_delivery(session.runtime, deadline - session.runtime.now()):
            logger.warning(STILL_PENDING, left)


_waiters: weakref.WeakKeyDictionary[object, Waiters] = weakref.WeakKeyDictionary()


def waiters_of(client: object) -> Waiters:
    """Returns the waiters of a client. Clients with the same connection pool share them."""
    # For a `MemoryServer`, `pool_of` would return the pool of its data client, which other servers
    # may share.
    pool = client if isinstance(client, SessionSource) else pool_of(client)
    return _waiters.get(pool) or _waiters.setdefault(pool, Waiters())
