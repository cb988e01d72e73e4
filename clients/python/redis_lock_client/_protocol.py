"""Constants, commands and replies, as docs/clients.md specifies them. Times are in seconds."""

import enum
import json
import os
import random
import re
import secrets
import socket
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from typing import ClassVar

from ._errors import Deadlock, LockError, QueueFull

ATTEMPT_TIMEOUT = 2.0
GRACE = 1.0
CANCELLATION_GRACE = 0.25
MIN_BACKOFF = 0.05
MAX_BACKOFF = 1.0
IN_FLIGHT = 256
CONNECTIONS = 4
LOOKUP_INTERVAL = 1.0
SUBSCRIBER_IDLE = 10.0
REFUSED_SUBSCRIPTION = 30.0
CLAIM_DELAY = 0.1
MAX_NUMBER = 2**53 - 1

# Ends the name of a channel whose notifications may carry the grant.
GRANT_SUFFIX = "+grant"

# What redis-py takes as the argument of a command.
Name = str | bytes | bytearray | memoryview | int | float
Command = tuple[bytes | str | int, ...]

WITHDRAW: Command = (b"QUEUE", 0)


def random_id() -> str:
    return secrets.token_hex(16)


def default_owner() -> str:
    """Tells operators which process holds a lock."""
    return f"{socket.gethostname()}:{os.getpid()}:{random_id()}"


def backoff(failures: int, longest: float = MAX_BACKOFF) -> float:
    """The pause before a retry, after one or more failures in a row."""
    return min(MIN_BACKOFF * 2.0 ** min(failures - 1, 10), longest) * random.uniform(0.5, 1.0)


@dataclass(frozen=True)
class Claim:
    """An owner's claim to a lock, and the commands about it."""

    is_quorum: ClassVar[bool] = False
    _family: ClassVar[str] = "LOCK."

    key: bytes
    owner: bytes
    ttl_ms: int
    # For a borrowed client: the key as the caller gave it, and the caller's variables.
    name: Name
    context: Context = field(default_factory=copy_context)

    @property
    def ttl(self) -> float:
        return self.ttl_ms / 1000

    @property
    def quoted_key(self) -> str:
        return json.dumps(self.key.decode(errors="backslashreplace"))

    def acquire(self, request_id: str, options: Command) -> Command:
        return ("LOCK.ACQUIRE", self.key, self.owner, self.ttl_ms, b"REQID", request_id, *options)

    def renew(self, token: int | None, ms: int) -> Command:
        return (f"{self._family}RENEW", self.key, self.owner, ms, *_token_option(token))

    def release(self, token: int | None) -> Command:
        return (f"{self._family}RELEASE", self.key, self.owner, *_token_option(token))

    def release_anew(self, token: int | None) -> Command:
        """A release that the server tells from the holder's own, and from all but its retries."""
        return self.release(token) + (() if self.is_quorum else (b"REQID", random_id()))

    def info(self) -> Command:
        return (f"{self._family}INFO", self.key)

    def renewed_ms(self, reply: object, asked_ms: int) -> int:
        """For how long the reply to a renewal confirms the lease: 0 if the lock is lost."""
        return asked_ms if reply == 1 else 0


class QuorumClaim(Claim):
    is_quorum = True
    _family = "LOCK.Q"

    def renewed_ms(self, reply: object, asked_ms: int) -> int:
        return min(reply, asked_ms) if isinstance(reply, int) and reply > 0 else 0


def _token_option(token: int | None) -> Command:
    return () if token is None else (b"TOKEN", token)


@dataclass(frozen=True)
class Granted:
    token: int


class NotGranted(enum.Enum):
    QUEUED = enum.auto()
    BUSY = enum.auto()
    ENDED = enum.auto()


_ANNOUNCEMENT = re.compile(rb"[^ ]+ (\d{1,19}) (\d{1,19})(?: |\Z)")


def decode_notification(message: bytes, first_sent: float) -> tuple[int, float] | None:
    """The token of an announced grant, and until when the server certainly keeps it.

    The span counts from the start of the place, which is no older than the id's first request.
    """
    match = _ANNOUNCEMENT.match(message)
    if not match or not (token := int(match[1])) or max(token, int(match[2])) > MAX_NUMBER:
        return None
    return token, first_sent + (0.99 * int(match[2]) - 3) / 1000


def code_of(error: Exception) -> str:
    """The code of an error reply that redis-py has no class for."""
    return str(error).partition(" ")[0]


def decode_acquire(reply: object) -> Granted | NotGranted:
    """Decodes the reply to LOCK.ACQUIRE. Raises the errors that end an acquisition."""
    if reply is None:
        return NotGranted.BUSY
    if type(reply) is int and reply >= 0:
        return Granted(reply) if reply else NotGranted.QUEUED
    if not isinstance(reply, Exception):
        raise LockError(f"unexpected reply to LOCK.ACQUIRE: {reply!r}")
    match code_of(reply):
        case "QUIET":
            return NotGranted.BUSY
        case "ENDED":
            return NotGranted.ENDED
        case "DEADLOCK":
            raise Deadlock(str(reply))
        case "QUEUEFULL":
            raise QueueFull(str(reply))
    raise explain(reply)


def explain(error: Exception) -> Exception:
    # The unknown command can also be one that LOCK.GUARD was to run.
    if str(error).startswith("unknown command") and "LOCK." in str(error).upper():
        is_quorum = "unknown command 'LOCK.Q" in str(error)
        hint = "a coordinator needs libredis_quorum.so: " if is_quorum else ""
        return type(error)(f"the redis-lock module is not loaded: {hint}{error}")
    # The error of a connection is shared by its requests, whose tracebacks would add up.
    return error.with_traceback(None)
