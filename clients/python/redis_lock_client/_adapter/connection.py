"""The package's own connections, opened with the settings of the application's client.

The application's pool is not used: it fails its callers when it is empty, and its connections can
retry for a minute or wait for ever.
"""

import asyncio
import contextlib
import functools
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any

from .._protocol.commands import Command, is_simple, pack
from .._protocol.constants import ATTEMPT_TIMEOUT
from .._protocol.request import Request
from .._runtime.base import CONNECT_STEPS, EXCHANGE_STEPS, Runtime
from .direct import Direct, DirectSocket, DirectStream
from .library import Library

# The time limit for the TCP handshake, TLS and the login together. It applies to asyncio, where the
# socket has no timeout.
CONNECT_TIMEOUT = 1.5 * ATTEMPT_TIMEOUT
# How often a blocked read checks whether its reply is still wanted.
READ_TICK = 0.1

OVERRIDES = {
    "socket_timeout": ATTEMPT_TIMEOUT,
    "socket_connect_timeout": ATTEMPT_TIMEOUT,
    "decode_responses": False,
    # In RESP2, all versions of the libraries read a message like any other reply.
    "protocol": 2,
}

# The connection options whose values CLIENT SETINFO would send.
LIBRARY_INFO = ("lib_name", "lib_version", "driver_info")

# Options that start with these prefixes are not copied. They cause retries, need RESP3, or tie a
# connection to the application's pool.
DROPPED = (
    "cache",
    "client_cache",
    "connection_pool",
    "health_check",
    "himport",
    "maint",
    "orig_",
    "oss_cluster",
    "retry",
)


def own_options(runtime: Runtime, options: Mapping[str, Any]) -> dict[str, Any]:
    own = {name: options[name] for name in _kept_names(tuple(options))} | OVERRIDES
    if runtime.is_async:
        # The library's timeouts include the lag of a busy event loop, and can swallow a
        # cancellation. `Runtime.attempt` is used instead.
        own.update(socket_timeout=None, socket_connect_timeout=None)
    return own


def fingerprint(pool: Any) -> Hashable:
    """Returns a hashable summary of a pool's connection options.

    Clients with equal summaries can share connections.
    """
    # Each acquisition needs the summary, and the options may change at any time. The pool itself
    # keeps the last one: some options refer to their pool, so a weak table would keep it alive.
    known: tuple[object, Hashable] = getattr(pool, "_redis_lock_summary", (None, None))
    if type(known) is tuple and known[0] == pool.connection_kwargs:
        return known[1]
    options = dict(pool.connection_kwargs)
    names = _telling_names(tuple(options))
    values = tuple(map(options.__getitem__, names))
    try:
        hash(values)
    except TypeError:
        # Such a value can change in place, which a comparison with the copy would miss.
        return names, *[value if value.__hash__ else repr(value) for value in values]
    with contextlib.suppress(AttributeError):
        pool._redis_lock_summary = options, (names, values)
    return names, values


@functools.lru_cache
def _telling_names(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(name for name in _kept_names(names) if name not in LIBRARY_INFO)


def _kept_names(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(name for name in names - OVERRIDES.keys() if not name.startswith(DROPPED)))


class Connection(ABC):
    # Lets a caller send on this connection without a worker. It is None if the connection does not
    # support that.
    direct: Direct | None = None

    def __init__(self, runtime: Runtime, library: Library, raw: Any) -> None:
        self._runtime = runtime
        self._library = library
        self.raw = raw

    @property
    def database(self) -> int:
        """The database that the connection selects when it opens."""
        return int(self.raw.db or 0)

    async def open(self) -> None:
        # Skip CLIENT SETINFO. A renewal may be waiting for this connection, and each round trip
        # uses up its lease.
        for name in LIBRARY_INFO:
            if hasattr(self.raw, name):
                setattr(self.raw, name, None)
        try:
            await self._connect()
            await self._replace_resp3_parser()
        except BaseException:
            await self.close()
            raise

    async def close(self) -> None:
        with contextlib.suppress(Exception):
            await self._disconnect()

    async def is_stale(self) -> bool:
        """Whether the server has closed this idle connection."""
        try:
            # The socket is quicker to ask, and also knows what a blocked event loop has not read.
            if self.direct and self.direct.is_usable():
                return self.direct.is_closed()
            return await self.poll(0) is not None
        except Exception:
            return True

    async def call(self, *command: str) -> Any:
        [reply] = await self.pipeline([command])
        if isinstance(reply, Exception):
            raise reply
        return reply

    async def send(self, batch: Sequence[Request]) -> list[Any]:
        commands: list[Command] = []
        positions = []
        for request in batch:
            if request.needs_asking:
                commands.append((b"ASKING",))
            positions.append(len(commands))
            commands.append(request.command)
        replies = await self.pipeline(commands) if commands else []
        return [replies[position] for position in positions]

    async def pipeline(self, commands: Sequence[Command]) -> list[Any]:
        """Sends the commands in one round trip, and returns their replies.

        Error replies are returned in the list, and any other error is raised.
        """
        try:
            return await self._runtime.attempt(
                self._exchange(commands), ATTEMPT_TIMEOUT, EXCHANGE_STEPS
            )
        except TimeoutError:
            raise self._library.timeout("timeout waiting for a reply") from None

    async def write(self, commands: Sequence[Command]) -> None:
        if self.direct and all(map(is_simple, commands)) and self.direct.is_usable():
            packed = [b"".join(map(pack, commands))]
        else:
            packed = self.raw.pack_commands(commands)
        await self._runtime.result(self.raw.send_packed_command(packed))

    async def poll(self, seconds: float) -> Any:
        """The next message or reply, or None if none arrives in time."""
        try:
            return await self._poll(seconds)
        except self._library.errors.ResponseError as error:
            return error

    async def block(self, command: Command, is_wanted: Callable[[], bool]) -> Any:
        """Sends a blocking command, and waits for its reply while `is_wanted()` is true.

        After an exception the connection is unusable.
        """
        await self.write([command])
        try:
            return await self._read_while(is_wanted)
        except TimeoutError:
            raise self._library.timeout("timeout waiting for a reply") from None

    async def _replace_resp3_parser(self) -> None:
        """Gives a RESP2 connection a parser that can read its nil reply.

        The RESP3 parsers of redis-py and valkey-py take `$-1` for the start of a string, and wait
        for the rest. This examines the open connection and not the options, because a connection
        class or a connect callback can choose its own parser and protocol.
        """
        parser: Any = getattr(self.raw, "_parser", None)
        replacement = self._library.resp2_parser_for(parser)
        if not replacement or int(self.raw.protocol) != 2:
            return
        # A callback may have sent HELLO 3 by itself. Only RESP3 has maps.
        [greeting] = await self.pipeline([(b"HELLO",)])
        if not isinstance(greeting, dict):
            self.raw.set_parser(replacement)
            self.raw._parser.on_connect(self.raw)
            # A subclass may map further error codes to exceptions, such as a cluster's MOVED.
            self.raw._parser.parse_error = parser.parse_error

    async def _exchange(self, commands: Sequence[Command]) -> list[Any]:
        await self.write(commands)
        replies = []
        for _ in commands:
            try:
                replies.append(await self._runtime.result(self.raw.read_response()))
            except self._library.errors.ResponseError as error:
                replies.append(error.with_traceback(None))
            except self._library.errors.BusyLoadingError as error:
                # The library disconnects on a LOADING reply, so the outcome of the other commands
                # is unknown.
                if len(commands) == 1:
                    raise
                raise self._library.unreachable(str(error)) from None
        return replies

    @abstractmethod
    async def _connect(self) -> None: ...

    @abstractmethod
    async def _disconnect(self) -> None: ...

    @abstractmethod
    async def _poll(self, seconds: float) -> Any: ...

    @abstractmethod
    async def _read_while(self, is_wanted: Callable[[], bool]) -> Any:
        """Returns the next reply. Raises `TimeoutError` once `is_wanted()` is false."""


class BlockingConnection(Connection):
    direct: DirectSocket | None = None

    async def write(self, commands: Sequence[Command]) -> None:
        if self.direct:
            self.direct.give_back()
        await super().write(commands)

    async def _connect(self) -> None:
        if getattr(self.raw, "credential_provider", None):
            # The credential provider may itself acquire a lock, for example to renew its password.
            with self._runtime.allow_waiting():
                self.raw.connect()
        else:
            self.raw.connect()
        if DirectSocket.suits(self.raw):
            self.direct = DirectSocket(self._library, self.raw)

    async def _disconnect(self) -> None:
        self.raw.disconnect()

    async def _poll(self, seconds: float) -> Any:
        if self.direct:
            self.direct.give_back()
        return self.raw.read_response() if self.raw.can_read(seconds) else None

    async def _read_while(self, is_wanted: Callable[[], bool]) -> Any:
        while not self.raw.can_read(READ_TICK):
            if not is_wanted():
                raise TimeoutError
        return self.raw.read_response()


class AsyncConnection(Connection):
    async def _connect(self) -> None:
        try:
            await self._runtime.attempt(self.raw.connect(), CONNECT_TIMEOUT, CONNECT_STEPS)
        except TimeoutError:
            raise self._library.timeout("timeout connecting to the server") from None
        except Exception as error:
            # redis-py 5.0 prints the errno twice instead of its description, so append the
            # description.
            cause = error.__context__
            if isinstance(cause, OSError) and str(error).endswith(f". {cause.errno}."):
                error.args = (f"{error} {cause.strerror}",)
            raise
        if DirectStream.suits(self.raw):
            self.direct = DirectStream(self._runtime, self._library, self.raw)

    async def _disconnect(self) -> None:
        await self.raw.disconnect(nowait=True)

    async def _poll(self, seconds: float) -> Any:
        return await self.raw.read_response(timeout=seconds)

    async def _read_while(self, is_wanted: Callable[[], bool]) -> Any:
        # Do not pass a timeout to `read_response()`: it then returns None, which looks like a nil
        # reply.
        reading = asyncio.ensure_future(self.raw.read_response())
        try:
            while not reading.done():
                if not is_wanted():
                    raise TimeoutError
                await asyncio.wait([reading], timeout=READ_TICK)
            return reading.result()
        finally:
            reading.cancel()
