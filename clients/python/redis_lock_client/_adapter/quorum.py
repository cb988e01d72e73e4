"""The clients of a quorum's coordinators."""

from collections.abc import Sequence
from typing import Any

from .library import Client, Library, library_of


class Quorum:
    """Takes the place of a client, for locks over a majority of independent servers (Redlock).

        Lock(Quorum([redis.Redis("coordinator-1"), redis.Redis("coordinator-2")]), "order:17")

    Each client leads to a server with the module `libredis_quorum.so`. One is used at a time.
    """

    def __init__(self, coordinators: Sequence[Client]) -> None:
        if not isinstance(coordinators, Sequence) or not coordinators:
            raise TypeError("a quorum needs a list of clients, one for each coordinator")
        for client in coordinators:
            pool: Any = getattr(client, "connection_pool", None)
            if pool is None or hasattr(pool, "sentinel_manager"):
                raise TypeError("each coordinator of a quorum must be a client of a single server")
        self.coordinators = tuple(coordinators)

    def library(self, is_async: bool) -> Library:
        first, *others = (library_of(client, is_async) for client in self.coordinators)
        if any(other.name != first.name for other in others):
            raise TypeError("the clients of a quorum must be from one library")
        return first


# The type of a lock's first argument. A `MemoryServer` counts as a `Client`.
LockClient = Client | Quorum
