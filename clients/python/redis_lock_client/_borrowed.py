"""Sends through the application's client, where that may change which key a command reaches.

A subclass can add a key prefix, and a client with a single connection can have selected another
database. A connection of the package's own would lock the wrong key.
"""

from collections.abc import Sequence
from typing import Any

from ._library import Library
from ._protocol import CONNECTIONS
from ._request import Request
from ._runtime import Runtime


def must_borrow(library: Library, client: Any) -> bool:
    definer = next(base for base in client.__class__.__mro__ if "execute_command" in vars(base))
    return (
        definer not in (library.client, library.cluster)
        or "execute_command" in client.__dict__
        or getattr(client, "single_connection_client", False)
        or getattr(client, "connection", None) is not None
    )


class BorrowedConnection:
    def __init__(self, runtime: Runtime, library: Library, client: Any) -> None:
        self._runtime = runtime
        self._library = library
        self._client = client
        pool = getattr(client, "connection_pool", None)
        # How many connections the package may take.
        self.share: int = min(pool.max_connections // 2, CONNECTIONS) if pool else CONNECTIONS

    async def send(self, batch: Sequence[Request]) -> list[Any]:
        replies = []
        for request in batch:
            # The prefix may come from a context variable, such as the caller's tenant.
            work = self._runtime.in_context(request.claim.context.copy(), self._execute(request))
            try:
                replies.append(await self._runtime.attempt(work))
            except self._library.errors.ResponseError as error:
                replies.append(error)
        return replies

    async def close(self) -> None:
        """The client is the application's to close."""

    async def _execute(self, request: Request) -> Any:
        name, _, *arguments = request.command
        call = self._client.execute_command(name, request.claim.name, *arguments)
        return await self._runtime.result(call)
