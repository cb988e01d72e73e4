"""The acquisitions that are under way for a client, so that closing can end them."""

import time
import weakref
from typing import Any

from ._acquisition import Acquisition
from ._link import Link
from ._protocol import GRACE

POLL_INTERVAL = 0.01


class Waiters:
    def __init__(self) -> None:
        self.is_closed = False
        self._acquisitions: set[Acquisition] = set()

    def add(self, acquisition: Acquisition) -> None:
        self._acquisitions.add(acquisition)
        if self.is_closed:
            acquisition.close()

    def remove(self, acquisition: Acquisition) -> None:
        self._acquisitions.discard(acquisition)

    async def close(self, link: Link) -> None:
        deadline = time.monotonic() + GRACE
        self.is_closed = True
        waiting = [each for each in self._acquisitions.copy() if not each.link.is_inherited]
        for acquisition in waiting:
            acquisition.close()
        for acquisition in waiting:
            while not acquisition.is_settled and time.monotonic() < deadline:
                await link.runtime.sleep(POLL_INTERVAL)
        await link.close_unused(deadline)


_waiters: weakref.WeakKeyDictionary[object, Waiters] = weakref.WeakKeyDictionary()


def waiters_of(client: Any) -> Waiters:
    """The clients of one pool count as one."""
    pool = getattr(client, "connection_pool", client)
    return _waiters.get(pool) or _waiters.setdefault(pool, Waiters())
