"""The adapter behind `MemoryServer`. It answers the package's requests from a `Table` in memory."""

import inspect
import math
import types
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from .._protocol.commands import Command
from .._protocol.constants import MAX_NUMBER
from .._protocol.table import Ask, Refusal, Row, Table
from .._runtime.base import Guarded, Runtime
from .connection import Connection
from .library import Library
from .topology import Address, Topology

UNSUPPORTED = "MemoryServer only keeps locks: {} needs a real server, or a client for the data"

# The limits of a server with default settings.
MAX_OWNER = 512
MAX_KEEP = 60.0
MAX_LIMIT = 2**32 - 1
MAX_PERMITS = 1000
# Common commands that LOCK.GUARD refuses, because they block or are not allowed in scripts.
UNGUARDABLE = frozenset(
    b"BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN"
    b" EVAL EVALSHA FCALL MULTI EXEC WATCH SELECT SUBSCRIBE".split()
)


class Memory(Guarded):
    """The state that a `MemoryServer`'s connections share, across threads and event loops."""

    def __init__(self, data: Any = None) -> None:
        if data is not None and (isinstance(data, type) or not hasattr(data, "execute_command")):
            raise TypeError(f"data must be a Redis client, such as FakeRedis(), not {data!r}")
        # The client that gets all commands other than lock commands, or None.
        self.data = data
        # Code that holds `mutex` takes no other mutex of the package.
        super().__init__()
        self.table = Table(self._publish)
        self.is_reachable = True
        self.subscribers: dict[bytes, MemoryConnection] = {}

    def execute(self, command: Command) -> object:
        name, key, *words = (_bytes_of(word) for word in command)
        table, now = self.table, Runtime.now()
        match name, words:
            case b"LOCK.ACQUIRE", [owner, ttl, *options]:
                return table.acquire(key, _ask(owner, ttl, options), now)
            case b"LOCK.RENEW", [owner, ttl, *options]:
                return table.renew(key, owner, _token(options), _seconds(ttl), now)
            case b"LOCK.RELEASE", [owner, *options]:
                return table.renew(key, owner, _token(options), 0, now)
            case b"LOCK.INFO", []:
                return _info(table.row(key, now), now)
            case b"LOCK.GUARD", [token, *guarded] if self.data is not None:
                return self._guard(table.row(key, now), int(token), guarded)
        return NotImplementedError(UNSUPPORTED.format(name.decode()))

    def pass_on(self, *command: Any, **options: Any) -> Any:
        if self.data is None:
            raise NotImplementedError(UNSUPPORTED.format("execute_command"))
        return self.data.execute_command(*command, **options)

    def _guard(self, row: Row, token: int, command: list[bytes]) -> object:
        """Runs a guarded command on the data client.

        With an asyncio client the result is an awaitable.
        """
        if command[0].upper() in UNGUARDABLE:
            raise Refusal(f"ERR command '{command[0].decode()}' can't run under LOCK.GUARD")
        if all(share.token != token for share in row.shares.values()):
            raise Refusal("NOTHELD the token does not hold this lock")
        try:
            # The command's name stays in bytes, so that redis-py returns the raw reply, as
            # LOCK.GUARD does.
            return self.pass_on(*command)
        except Exception as error:
            return error

    def _publish(self, channel: bytes, message: bytes) -> None:
        if subscriber := self.subscribers.get(channel):
            subscriber.deliver([b"message", channel, message])


class MemoryConnection(Connection):
    def __init__(self, runtime: Runtime, library: Library, memory: Memory) -> None:
        super().__init__(runtime, library, None)
        self._memory = memory
        self._channel = b""
        self._messages: deque[object] = deque()
        self._has_messages = runtime.event()

    def deliver(self, message: object) -> None:
        self._messages.append(message)
        self._runtime.call_from_any_thread(self._has_messages.set)

    async def pipeline(self, commands: Sequence[Command]) -> list[Any]:
        with self._memory.mutex:
            self._check_reachable()
            replies = [self._execute(command) for command in commands]
        return [await self._settled(reply) for reply in replies]

    async def _settled(self, reply: object) -> object:
        if not inspect.iscoroutine(reply):
            return reply
        if not self._runtime.is_async:
            reply.close()
            return TypeError("MemoryServer has an asyncio client for its data: use AsyncLock")
        try:
            return await reply
        except Exception as error:
            return error

    async def write(self, commands: Sequence[Command]) -> None:
        """Answers with a pong, because the subscriber's PING is the only command that is sent by
        `write`.
        """
        self.deliver([b"pong", b""])

    def _execute(self, command: Command) -> object:
        if command[0] == "SUBSCRIBE":
            self._channel = _bytes_of(command[1])
            self._memory.subscribers[self._channel] = self
            return [b"subscribe", self._channel, 1]
        try:
            return self._memory.execute(command)
        except Refusal as refusal:
            # redis-py strips the prefix "ERR " from error replies, so do the same.
            return self._library.error_reply(str(refusal).removeprefix("ERR "))

    def _check_reachable(self) -> None:
        if not self._memory.is_reachable:
            raise self._library.unreachable("Error connecting to MemoryServer. Connection refused.")

    async def _connect(self) -> None:
        """Always succeeds, so that no reconnection back-off delays requests after
        `set_reachable(True)`.
        """

    async def _disconnect(self) -> None:
        with self._memory.mutex:
            self._memory.subscribers.pop(self._channel, None)

    async def _poll(self, seconds: float) -> Any:
        # The table has no timer. Every waiter has a subscriber, and this poll expires leases on its
        # behalf.
        with self._memory.mutex:
            self._check_reachable()
            now = Runtime.now()
            seconds = min(seconds, self._memory.table.next_hand_over(now) - now)
        if not self._messages:
            await self._has_messages.wait(seconds)
        return self._messages.popleft() if self._messages else None

    async def _read_while(self, is_wanted: Callable[[], bool]) -> Any:
        raise NotImplementedError("MemoryServer has no blocking commands")


class MemoryTopology(Topology):
    def __init__(self, runtime: Runtime, memory: Memory) -> None:
        pool = types.SimpleNamespace(connection_class=None, connection_kwargs={})
        super().__init__(runtime, Library("redis", runtime.is_async), pool)
        self._memory = memory

    async def connect(self, address: Address) -> Connection:
        return MemoryConnection(self._runtime, self.library, self._memory)


def _bytes_of(word: bytes | str | int) -> bytes:
    return word if isinstance(word, bytes) else str(word).encode()


def _ask(owner: bytes, ttl: bytes, words: list[bytes]) -> Ask:
    if not 1 <= len(owner) <= MAX_OWNER:
        raise Refusal(f"ERR owner must be 1 to {MAX_OWNER} bytes long")
    if owner == b"*":
        raise Refusal("ERR REQID needs an owner other than *")
    paired = [word for word in words if word != b"SHARED"]
    options = dict(zip(paired[::2], paired[1::2], strict=True))
    room = math.inf if b"SHARED" in words else None
    if b"LIMIT" in options:
        if room:
            raise Refusal("ERR SHARED and LIMIT can't be given together")
        room = _number("LIMIT", options[b"LIMIT"], MAX_LIMIT)
    permits = int(options.get(b"PERMITS", 1))
    if b"PERMITS" in options and b"LIMIT" not in options:
        raise Refusal("ERR PERMITS needs LIMIT")
    if not 1 <= permits <= min(room or 1, MAX_PERMITS):
        raise Refusal(f"ERR PERMITS must be from 1 to {MAX_PERMITS}, and at most LIMIT")
    keep = int(options[b"QUEUE"]) / 1000 if b"QUEUE" in options else None
    if keep and keep > MAX_KEEP:
        raise Refusal("ERR QUEUE is longer than lock.max-keep allows")
    channel = options.get(b"NOTIFY", b"")
    return Ask(options[b"REQID"], owner, _seconds(ttl), room, keep, channel, permits)


def _seconds(ttl: bytes) -> float:
    return _number("ttl", ttl, MAX_NUMBER) / 1000


def _number(name: str, word: bytes, highest: int) -> int:
    if (number := int(word)) > highest:
        raise Refusal(f"ERR {name} is not an integer or out of range")
    if number < 1:
        raise Refusal(f"ERR {name} must be positive")
    return number


def _token(options: list[bytes]) -> int | None:
    return int(options[1]) if options[:1] == [b"TOKEN"] else None


def _info(row: Row, now: float) -> dict[str, object]:
    def ms_until(end: float) -> int:
        return math.ceil((end - now) * 1000) if end < math.inf else -1

    shares = row.shares
    return {
        "state": "held" if shares else "free",
        "mode": "shared" if row.is_shared else "exclusive",
        "owners": dict.fromkeys(shares, 1),
        "ttl": ms_until(max(share.end for share in shares.values())) if shares else -2,
        "waiters": len(row.queue),
        "grants": [
            {
                "owner": owner,
                "token": share.token,
                "ttl": ms_until(share.end),
                "permits": share.ask.permits,
            }
            for owner, share in shares.items()
        ],
    }
