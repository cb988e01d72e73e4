"""Sends through the application's client, where that may change which key a command reaches.

A subclass or a patch can add a key prefix, and a client with a single connection can have selected
another database. A connection of the package's own would lock the wrong key.
"""

from collections.abc import Sequence
from types import FunctionType
from typing import Any

from .._protocol.constants import CONNECTIONS
from .._protocol.request import Request
from .._runtime.base import Runtime
from .library import Library


def _is_replaced(library: Library, kind: type, name: str) -> bool:
    for base in kind.__mro__:
        if (method := vars(base).get(name)) is not None:
            # A wrapper can copy a function's name and module, but not both its type and globals.
            module = method.__globals__.get("__name__", "") if type(method) is FunctionType else ""
            return bool(module.partition(".")[0] != library.name)
    return False


def may_change_keys(library: Library, client: Any) -> bool:
    """Whether commands pass through code that the package's own connections would skip."""
    methods = [(client.__class__, "execute_command"), (client.__class__, "_execute_command")]
    if pool := getattr(client, "connection_pool", None):
        methods.append((pool.__class__, "get_connection"))
        if isinstance(pool.connection_class, type):
            methods.append((pool.connection_class, "send_command"))
    return "execute_command" in client.__dict__ or any(
        _is_replaced(library, kind, name) for kind, name in methods
    )


def must_borrow(library: Library, client: Any) -> bool:
    pool: Any = getattr(client, "connection_pool", None)
    return (
        may_change_keys(library, client)
        or (isinstance(pool, library.blocking_pool) and pool.max_connections == 1)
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

    @property
    def needs_callers_thread(self) -> bool:
        """A prefix may come from a thread-local, which cannot be copied to another thread."""
        return not self._runtime.is_async and may_change_keys(self._library, self._client)

    async def send(self, batch: Sequence[Request]) -> list[Any]:
        replies = []
        for request in batch:
            # The prefix may come from a context variable, such as the caller's tenant.
            work = self._runtime.in_context(request.holder.context.copy(), self._execute(request))
            try:
                replies.append(await self._runtime.attempt(work))
            except self._library.errors.ResponseError as error:
                replies.append(error)
        return replies

    async def close(self) -> None:
        """The client is the application's to close."""

    async def _execute(self, request: Request) -> Any:
        name, _, *arguments = request.command
        call = self._client.execute_command(name, request.holder.name, *arguments)
        return await self._runtime.result(call)
