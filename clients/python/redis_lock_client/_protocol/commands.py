"""Builds the module's commands, as docs/contributing/clients.md specifies them."""

import functools
import json
import os
import socket
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from typing import Any, ClassVar

# The types that redis-py accepts as an argument of a command.
Name = str | bytes | bytearray | memoryview | int | float
Command = tuple[bytes | str | int, ...]

WITHDRAW: Command = (b"QUEUE", 0)

SIMPLE = frozenset({"LOCK.ACQUIRE", "LOCK.RELEASE"})
# If the key and the owner together have at most this many bytes, an idle socket accepts the request
# without blocking.
SHORT = 2048

# The encodings of one argument, and of the two commands of a free lock.
_WORD = b"$%d\r\n%b\r\n"
_ACQUIRE = b"*6\r\n$12\r\nLOCK.ACQUIRE\r\n" + _WORD * 3 + b"$5\r\nREQID\r\n" + _WORD
_RELEASE = b"*5\r\n$12\r\nLOCK.RELEASE\r\n" + _WORD * 2 + b"$5\r\nTOKEN\r\n" + _WORD


def random_id() -> str:
    return os.urandom(16).hex()


def default_owner() -> str:
    """Returns a new, unique owner.

    It contains the host name and process id, so that operators can find the holder.
    """
    return _name_of_process(os.getpid()) + random_id()


@functools.lru_cache(1)
def _name_of_process(pid: int) -> str:
    return f"{socket.gethostname()}:{pid}:"


def is_simple(command: Command) -> bool:
    """Whether a command suits `pack` and the direct path: it is short, its strings are ASCII, and
    its reply is one line.
    """
    return command[0] in SIMPLE and len(command[1]) + len(command[2]) <= SHORT  # type: ignore[arg-type]


def pack(command: tuple[Any, ...]) -> bytes:
    """Encodes a command for which `is_simple` holds.

    This is several times as fast as the libraries' encoders.
    """
    if len(command) == 6 and command[0] == "LOCK.ACQUIRE" and command[4] == b"REQID":
        _, key, owner, ttl_ms, _, request_id = command
        ttl, last = b"%d" % ttl_ms, request_id.encode()
        return _ACQUIRE % (len(key), key, len(owner), owner, len(ttl), ttl, len(last), last)
    if len(command) == 5 and command[0] == "LOCK.RELEASE" and command[3] == b"TOKEN":
        _, key, owner, _, token = command
        last = b"%d" % token
        return _RELEASE % (len(key), key, len(owner), owner, len(last), last)
    return b"*%d\r\n%b" % (len(command), b"".join(map(_pack_word, command)))


# The cache pays off because acquisitions repeat their options, and a waiter its whole request.
@functools.lru_cache(512, typed=True)
def _pack_word(word: bytes | str | int) -> bytes:
    data = word if isinstance(word, bytes) else str(word).encode()
    return _WORD % (len(data), data)


def quote(key: bytes) -> str:
    return json.dumps(key.decode(errors="backslashreplace"))


@dataclass(slots=True)
class Holder:
    """The key, owner and ttl of one lock, with methods that build its commands."""

    is_quorum: ClassVar[bool] = False
    _family: ClassVar[str] = "LOCK."
    _release_name: ClassVar[str] = "LOCK.RELEASE"

    key: bytes
    owner: bytes
    ttl_ms: int
    # The key as the caller gave it.
    name: Name
    # The adapter's `BorrowedClient`, if requests have to pass through the application's client.
    borrowed: Any = None
    # The caller's context variables, from which a borrowed client may read its key prefix.
    context: Context = field(default_factory=copy_context)

    @property
    def ttl(self) -> float:
        return self.ttl_ms / 1000

    @property
    def quoted_key(self) -> str:
        return quote(self.key)

    def acquire(self, request_id: str, options: Command) -> Command:
        return ("LOCK.ACQUIRE", self.key, self.owner, self.ttl_ms, b"REQID", request_id) + options

    def renew(self, token: int | None, ms: int) -> Command:
        return (f"{self._family}RENEW", self.key, self.owner, ms, *_token_option(token))

    def release(self, token: int | None) -> Command:
        return (self._release_name, self.key, self.owner) + _token_option(token)

    def release_anew(self, token: int | None) -> Command:
        """Builds a release with a new request id, so that the server does not mistake it for a
        resend of an earlier one.

        A quorum takes no request id.
        """
        return self.release(token) + (() if self.is_quorum else (b"REQID", random_id()))

    def info(self) -> Command:
        return (f"{self._family}INFO", self.key)

    def renewed_ms(self, reply: object, asked_ms: int) -> int:
        """Returns how many milliseconds of lease a renewal's reply confirms, or 0 if the lock is
        lost.
        """
        return asked_ms if reply == 1 else 0


class QuorumHolder(Holder):
    is_quorum = True
    _family = "LOCK.Q"
    _release_name = "LOCK.QRELEASE"

    def renewed_ms(self, reply: object, asked_ms: int) -> int:
        return min(reply, asked_ms) if isinstance(reply, int) and reply > 0 else 0


def _token_option(token: int | None) -> Command:
    return () if token is None else (b"TOKEN", token)
