"""Lets a caller send a request over an idle connection and read the reply, without a worker.

Handing a request to a worker and back takes longer than a round trip to a nearby server. Only
integer and nil replies are read this way. The Redis library is bypassed for three reasons: it would
mistake a signal handler's `TimeoutError` for its own, disconnect when the caller's task is
cancelled, and wait for the rest of a reply beyond the caller's deadline.
"""

import asyncio
import select
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from .._protocol.constants import ATTEMPT_TIMEOUT
from .._runtime.base import EXCHANGE_STEPS, Runtime
from .library import Library
from .wrappers import sends_unseen

# If no reply has come after this many seconds, a worker takes over. Until then, `close` cannot wake
# a blocked thread.
DIRECT_WAIT = 0.05
READ_SIZE = 256
# In RESP2, and in the RESP3 that a connection class or a connect callback can choose.
NILS = (b"$-1\r\n", b"_\r\n")
# Passed instead of a reply if a worker has to read that reply with `Direct.finish`.
UNREAD = object()


class Direct(ABC):
    @abstractmethod
    def is_usable(self) -> bool:
        """Returns False if the library has reconnected, or the application has hooked the
        connection's I/O.
        """

    @abstractmethod
    def is_closed(self) -> bool:
        """Whether the server has closed the socket."""

    @abstractmethod
    def ask(self, packed: bytes, seconds: float, on_reply: Callable[[object], None]) -> None:
        """Sends a request, and passes its reply to `on_reply`. Blocks for at most `seconds`.

        If the reply is `UNREAD`, or this method raises, `finish` must be called next.
        """

    @abstractmethod
    async def finish(self) -> object:
        """Waits for the rest of the reply.

        An error reply is returned, and any other error is raised.
        """


class DirectSocket(Direct):
    """The direct path for threads. The socket is non-blocking from `ask` until `give_back`."""

    def __init__(self, library: Library, raw: Any) -> None:
        self._library = library
        self._raw = raw
        self._socket = raw._sock
        self._poller = select.poll()
        self._poller.register(self._socket, select.POLLIN)
        self._blocks = True
        self._not_yet: tuple[type[OSError], ...] = (BlockingIOError,)
        # Python can be built without the `ssl` module, so do not import it.
        if ssl := sys.modules.get("ssl"):
            self._not_yet += (ssl.SSLWantReadError, ssl.SSLWantWriteError)
        # The bytes of the reply so far, or the socket's error. None means that a signal may have
        # interrupted a send or read, so that the stream's state is unknown.
        self._received: bytes | OSError | None = None

    @staticmethod
    def suits(raw: Any) -> bool:
        # Exclude the sockets of gevent and eventlet, which must yield to other greenlets while they
        # wait.
        is_plain = type(getattr(raw, "_sock", None)).__module__ in ("socket", "ssl")
        has_parser = hasattr(getattr(raw, "_parser", None), "parse_error")
        return is_plain and has_parser and hasattr(select, "poll")

    def is_usable(self) -> bool:
        return self._raw._sock is self._socket and sends_unseen(self._library, self._raw)

    def is_closed(self) -> bool:
        return _has_hung_up(self._socket)

    def ask(self, packed: bytes, seconds: float, on_reply: Callable[[object], None]) -> None:
        if self._blocks:
            self._blocks = False
            self._socket.settimeout(0)
        try:
            self._socket.sendall(packed)
            self._received = b""
            self._poller.poll(min(seconds, DIRECT_WAIT) * 1000)
            # Read even if the poll timed out, because the reply may have arrived while this thread
            # was not running.
            self._received = None
            try:
                line = self._socket.recv(READ_SIZE)
            except self._not_yet:
                line = b""
        except OSError as error:
            # An error without an errno comes from a signal handler. It is raised, as is any error
            # before the read.
            if error.errno is None or self._received is not None:
                raise
            self._received, reply = error, UNREAD
        else:
            if (reply := _number_or_nil(line)) is UNREAD:
                self._received = line
        on_reply(reply)

    async def finish(self) -> object:
        line, self._received = self._received, None
        if line is None:
            raise InterruptedError("interrupted")
        try:
            if isinstance(line, OSError):
                raise line
            self._socket.settimeout(ATTEMPT_TIMEOUT - DIRECT_WAIT)
            while not line.endswith(b"\r\n"):
                if not (rest := self._socket.recv(READ_SIZE)):
                    raise self._library.unreachable("Connection closed by server.")
                line += rest
            self._socket.settimeout(0)
        except TimeoutError:
            raise self._library.timeout("timeout waiting for a reply") from None
        except OSError as error:
            raise self._library.unreachable(f"Error while talking to the server: {error}") from None
        return self._decode(line)

    def give_back(self) -> None:
        """Restores the socket's timeout, which the Redis library expects."""
        if not self._blocks and self._raw._sock is self._socket:
            self._socket.settimeout(ATTEMPT_TIMEOUT)
            self._blocks = True

    def _decode(self, line: bytes) -> object:
        if (reply := _number_or_nil(line)) is not UNREAD:
            return reply
        if line[:1] != b"-":
            raise self._library.errors.InvalidResponse(f"unexpected reply: {line!r}")
        error = self._raw._parser.parse_error(line[1:-2].decode(errors="replace"))
        # Raise replies such as LOADING and NOAUTH, as the library does: it treats them as
        # connection errors.
        if not isinstance(error, self._library.errors.ResponseError):
            raise error
        return error


class DirectStream(Direct):
    """The direct path for asyncio.

    The reply arrives in a callback, so cancelling the caller cannot interrupt the exchange.
    """

    def __init__(self, runtime: Runtime, library: Library, raw: Any) -> None:
        self._runtime = runtime
        self._library = library
        self._raw = raw
        self._writer = raw._writer
        self._transport = raw._writer.transport
        self._tap = _Tap(self._transport.get_protocol())
        self._transport.set_protocol(self._tap)
        self._has_timer = False

    @staticmethod
    def suits(raw: Any) -> bool:
        writer, reader = getattr(raw, "_writer", None), getattr(raw, "_reader", None)
        return (
            type(writer) is asyncio.StreamWriter
            and type(reader) is asyncio.StreamReader
            and type(writer.transport.get_protocol()) is asyncio.StreamReaderProtocol
        )

    def is_usable(self) -> bool:
        return (
            self._raw._writer is self._writer
            and not self._transport.is_closing()
            and not self._raw._reader.at_eof()
            and sends_unseen(self._library, self._raw)
        )

    def is_closed(self) -> bool:
        # Without a socket or `poll`, only the event loop can tell, and `is_usable` has asked that.
        socket = self._transport.get_extra_info("socket")
        return socket is not None and hasattr(select, "poll") and _has_hung_up(socket)

    def ask(self, packed: bytes, seconds: float, on_reply: Callable[[object], None]) -> None:
        self._tap.on_reply = on_reply
        self._transport.write(packed)
        # Requests share one timer, to save time. When it fires, a worker takes over whichever
        # request is pending.
        if not self._has_timer:
            self._runtime.call_later(DIRECT_WAIT, self._on_timer)
            self._has_timer = True

    async def finish(self) -> object:
        self._tap.on_reply = None
        try:
            return await self._runtime.attempt(
                self._raw.read_response(), ATTEMPT_TIMEOUT - DIRECT_WAIT, EXCHANGE_STEPS
            )
        except self._library.errors.ResponseError as error:
            return error.with_traceback(None)
        except TimeoutError:
            raise self._library.timeout("timeout waiting for a reply") from None

    def _on_timer(self) -> None:
        self._has_timer = False
        self._tap.tell(UNREAD)


class _Tap(asyncio.Protocol):
    """Intercepts the integer or nil reply that a caller awaits, and passes all other data to the
    library.
    """

    def __init__(self, stream: asyncio.Protocol) -> None:
        self.on_reply: Callable[[object], None] | None = None
        self._stream = stream

    def tell(self, reply: object) -> None:
        on_reply, self.on_reply = self.on_reply, None
        if on_reply:
            on_reply(reply)

    def data_received(self, data: bytes) -> None:
        reply = _number_or_nil(data) if self.on_reply else UNREAD
        if reply is UNREAD:
            self._stream.data_received(data)
        self.tell(reply)

    def eof_received(self) -> bool | None:
        self.tell(UNREAD)
        return self._stream.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self.tell(UNREAD)
        self._stream.connection_lost(exc)

    def pause_writing(self) -> None:
        self._stream.pause_writing()

    def resume_writing(self) -> None:
        self._stream.resume_writing()


def _has_hung_up(socket: Any) -> bool:
    poller = select.poll()
    # Only Linux tells the end of the stream from a pushed message.
    poller.register(socket, getattr(select, "POLLRDHUP", select.POLLIN))
    return bool(poller.poll(0))


def _number_or_nil(line: bytes) -> object:
    """Decodes an integer or nil reply.

    Returns `UNREAD` for any other reply, and for an incomplete one.
    """
    # This is the reply to nearly every release, and parsing a number is slow.
    if line == b":1\r\n":
        return 1
    if line[:1] == b":" and line[-2:] == b"\r\n" and line[1:-2].removeprefix(b"-").isdigit():
        return int(line[1:])
    return None if line in NILS else UNREAD
