"""Connections of the package's own, with the settings of the application's client.

A pool of redis-py fails its callers when it is empty, and its connections can retry for a minute
or wait for ever.
"""

import contextlib
import functools
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any

from .._protocol.commands import Command
from .._protocol.constants import ATTEMPT_TIMEOUT
from .._protocol.request import Request
from .._runtime.base import Runtime
from .library import Library

OVERRIDES = {
    "socket_timeout": ATTEMPT_TIMEOUT,
    "socket_connect_timeout": ATTEMPT_TIMEOUT,
    "decode_responses": False,
    # In RESP2, all versions of the libraries read a message like any other reply.
    "protocol": 2,
}

# The prefixes of options that retry, need RESP3, or tie a connection to the application's pool.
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


def own_options(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: options[name] for name in _kept_names(tuple(options))} | OVERRIDES


def fingerprint(options: Mapping[str, Any]) -> Hashable:
    """Equal for options that lead to the same database as the same user."""
    names = _kept_names(tuple(options))
    values = map(options.__getitem__, names)
    return names, *[value if value.__hash__ else repr(value) for value in values]


@functools.lru_cache
def _kept_names(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(name for name in names - OVERRIDES.keys() if not name.startswith(DROPPED)))


class Connection:
    def __init__(self, runtime: Runtime, library: Library, raw: Any) -> None:
        self._runtime = runtime
        self._library = library
        self._raw = raw

    async def open(self) -> None:
        # Skips CLIENT SETINFO: a renewal may be waiting, and each round trip shortens its lease.
        for name in ("lib_name", "lib_version", "driver_info"):
            if hasattr(self._raw, name):
                setattr(self._raw, name, None)
        try:
            await self._runtime.connect(self._raw)
        except BaseException:
            await self.close()
            raise

    async def close(self) -> None:
        with contextlib.suppress(Exception):
            await self._runtime.disconnect(self._raw)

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
        """One round trip. Returns error replies among the others, and raises all other errors."""
        try:
            return await self._runtime.attempt(self._exchange(commands))
        except TimeoutError:
            raise self._library.timeout("timeout waiting for a reply") from None

    async def write(self, commands: Sequence[Command]) -> None:
        await self._runtime.result(self._raw.send_packed_command(self._raw.pack_commands(commands)))

    async def poll(self, seconds: float) -> Any:
        """The next message or reply, or None if none arrives in time."""
        try:
            return await self._runtime.poll(self._raw, seconds)
        except self._library.errors.ResponseError as error:
            return error

    async def block(self, command: Command, is_wanted: Callable[[], bool]) -> Any:
        """Waits for a reply without a time limit. After an error the connection is unusable."""
        await self.write([command])
        try:
            return await self._runtime.read_while(self._raw, is_wanted)
        except TimeoutError:
            raise self._library.timeout("timeout waiting for a reply") from None

    async def _exchange(self, commands: Sequence[Command]) -> list[Any]:
        await self.write(commands)
        replies = []
        for _ in commands:
            try:
                replies.append(await self._runtime.result(self._raw.read_response()))
            except self._library.errors.ResponseError as error:
                replies.append(error.with_traceback(None))
        return replies
