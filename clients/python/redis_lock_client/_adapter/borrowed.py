"""Sends requests through the application's client, if only that client knows the real key.

A subclass or a patch can add a key prefix, and a client with a single connection can have selected
another database. A connection of the package's own would then lock the wrong key.
"""

import asyncio
import contextlib
import copy
import itertools
import sys
import threading
from collections.abc import Iterator, Sequence
from typing import Any

from .._errors import LockError
from .._protocol.constants import ATTEMPT_TIMEOUT, CONNECTIONS
from .._protocol.replies import code_of
from .._protocol.request import Request
from .._runtime.base import CONNECT_STEPS, Runtime
from .connection import Connection
from .internals import require
from .library import Library

# The most connections that the package takes from a pool. Nothing is pipelined on them.
MAX_BORROWED = 32
STOPPED_IN_REQUEST = "the exit has stopped a thread that was using the client's only connection"


class BorrowedClient:
    def __init__(self, runtime: Runtime, library: Library, client: Any, changes_keys: bool) -> None:
        self.may_change_keys = changes_keys
        pool, is_single = getattr(client, "connection_pool", None), _is_single(library, client)
        # With a single connection, valkey-py and redis-py before 5.3 have no mutex, so two threads
        # could read each other's replies.
        self.is_thread_safe: bool = (
            not is_single
            or runtime.is_async
            or (hasattr(client, "single_connection_lock") and _uses_its_mutex(client))
        )
        # A prefix may come from a thread-local, which cannot be copied to another thread.
        self.needs_callers_thread = not runtime.is_async and (
            changes_keys or not self.is_thread_safe
        )
        # Identifies the pool or single connection. Clients that share it also share the limit on
        # requests.
        self.source = id(client if is_single or pool is None else pool)
        # How many requests the package may send at once.
        self.share: int = CONNECTIONS if is_single else MAX_BORROWED
        if pool is not None:
            self.share = min(self.share, pool.max_connections // 2)
        # The database in which a `SpareConnection` last found a lock of this client.
        self.database: int | None = None
        self._has_one_connection = must_borrow(library, client)
        self._runtime = runtime
        self._library = library
        self._client = client
        # Maps each coroutine that is using the client's only connection to the id of its thread.
        self._calls: dict[Any, int] = {}

    def is_interrupted(self) -> bool:
        """Whether this thread is in the middle of a request on the client's only connection."""
        here = threading.get_ident()
        # Check `cr_running`, because a signal handler's exception can leave a finished call in the
        # table.
        return any(
            thread == here and call.cr_running for call, thread in self._calls.copy().items()
        )

    async def execute(self, request: Request, connection: Connection | None = None) -> Any:
        """Sends a request through the client.

        An error reply is returned, and any other error is raised.
        """
        if self._runtime.is_exiting() and any(call.cr_running for call in self._calls.copy()):
            return LockError(STOPPED_IN_REQUEST)
        # The prefix may come from a context variable, such as the caller's tenant.
        context = request.holder.context.copy()
        work = self._runtime.in_context(context, self._execute(request, connection))
        unrelated = sys.exc_info()[1]
        try:
            if self._has_one_connection:
                self._calls[work] = threading.get_ident()
                # Set no time limit. Cancelling a command closes the only connection, and the
                # application would lose its selected database.
                return await work
            return await self._runtime.attempt(work, ATTEMPT_TIMEOUT, CONNECT_STEPS)
        except self._library.errors.ResponseError as error:
            return error
        except TimeoutError as timeout:
            # An asyncio client retries a wrong password for longer than the time limit, so the
            # caller would wait for ever. The cancelled backoff has that error as its context.
            cause = timeout.__context__
            while isinstance(cause, asyncio.CancelledError):
                cause = cause.__context__
            is_refused = isinstance(cause, self._library.errors.AuthenticationError)
            if cause and is_refused and cause is not unrelated:
                raise cause from None
            raise
        finally:
            self._calls.pop(work, None)

    async def _execute(self, request: Request, connection: Connection | None) -> Any:
        name, _, *arguments = request.command
        with _using(self._client, connection) as client:
            call = client.execute_command(name, request.holder.name, *arguments)
            return await self._runtime.result(call)


class BorrowedConnection:
    """Acts as a connection, but sends each request through the application's client."""

    direct = None

    async def send(self, batch: Sequence[Request]) -> list[Any]:
        return [await request.holder.borrowed.execute(request) for request in batch]

    async def close(self) -> None:
        """Does nothing, because the application closes its own client."""


class SpareConnection:
    """A separate connection for background renewals and releases, if the client is not thread-safe.

    Only the application's connection knows which database it has selected, and asking it would add
    a command to each lock. A request with an owner and a token is harmless in the wrong database,
    so this class tries one database after the other.
    """

    direct = None

    def __init__(self, library: Library, connection: Connection) -> None:
        self._library = library
        self._connection = connection
        self._database = connection.database

    async def send(self, batch: Sequence[Request]) -> list[Any]:
        return [await self._search(request) for request in batch]

    async def close(self) -> None:
        await self._connection.close()

    async def _search(self, request: Request) -> Any:
        if request.command[-2] != b"TOKEN":
            return LockError("only the caller can tell the database of this request")
        borrowed: BorrowedClient = request.holder.borrowed
        first = self._database if borrowed.database is None else borrowed.database
        for database in itertools.chain([first], itertools.count()):
            if database != self._database:
                [error] = await self._connection.pipeline([("SELECT", database)])
                if isinstance(error, Exception):
                    return error if self._library.is_transient(error) else 0
                self._database = database
            reply = await borrowed.execute(request, self._connection)
            if reply == 1:
                borrowed.database = database
                return reply
            if isinstance(reply, Exception) and code_of(reply) != "WRONGTYPE":
                return reply


def must_borrow(library: Library, client: Any) -> bool:
    """Whether a client has one connection, which may have selected another database."""
    pool: Any = getattr(client, "connection_pool", None)
    has_one = getattr(pool, "max_connections", 0) == 1
    return (has_one and isinstance(pool, library.blocking_pool)) or _is_single(library, client)


def _is_single(library: Library, client: Any) -> bool:
    if library.is_cluster(client):
        return False
    # An asyncio client has no `connection` until its first command, so check its flag too.
    has_one = require(client, "connection") is not None
    return has_one or bool(getattr(client, "single_connection_client", False))


def _uses_its_mutex(client: Any) -> bool:
    return bool(getattr(client, "_single_connection_client", False))


@contextlib.contextmanager
def _using(client: Any, connection: Connection | None) -> Iterator[Any]:
    """Yields the client itself, or a copy of it that sends over `connection` if one is given."""
    if connection is None:
        yield client
        return
    twin = copy.copy(client)
    twin.connection, twin.auto_close_connection_pool = connection.raw, False
    # A patch on the instance is bound to the original client, and would use the application's
    # connection.
    vars(twin).pop("execute_command", None)
    try:
        yield twin
    finally:
        twin.connection = None
