"""A minimal RESP2 client that sends and reads separately, as blocked requests need."""

import socket
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from .waits import TIMEOUT_S

# Arguments as a list, or in one string with a space between them.
Command = str | list[str]


class ReplyError(ValueError):
    """An error reply of the server."""


class Client:
    """A connection to a loopback port or a Unix socket."""

    def __init__(self, address: int | Path) -> None:
        is_port = isinstance(address, int)
        self.socket = socket.socket(socket.AF_INET if is_port else socket.AF_UNIX)
        try:
            self.socket.connect(("127.0.0.1", address) if is_port else str(address))
        except OSError:
            self.socket.close()
            raise
        self.socket.settimeout(TIMEOUT_S)
        self.replies = self.socket.makefile("rb")

    def send(self, commands: Iterable[Command]) -> None:
        """Sends the commands as one pipeline."""
        request = []
        for command in commands:
            arguments = command if isinstance(command, list) else command.split(" ")
            request.append(b"*%d\r\n" % len(arguments))
            for argument in map(str.encode, arguments):
                request.append(b"$%d\r\n%b\r\n" % (len(argument), argument))
        self.socket.sendall(b"".join(request))

    def read(self) -> Any:
        """The next reply: an integer, bytes, None, or a list. An error reply is raised."""
        line = self.replies.readline()
        kind, rest = line[:1], line[1:].removesuffix(b"\r\n")
        if kind == b":":
            return int(rest)
        if kind == b"+":
            return rest
        if kind == b"$":
            return None if int(rest) < 0 else self.replies.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return None if int(rest) < 0 else [self.read() for _ in range(int(rest))]
        if kind == b"-":
            raise ReplyError(rest.decode(errors="replace"))
        raise ConnectionError(f"not a reply: {line!r}" if line else "the connection was closed")

    def expect(self, what: str, is_right: Callable[[Any], object]) -> None:
        """Reads a reply and fails unless it is the right one."""
        reply = self.read()
        if not is_right(reply):
            raise ValueError(f"{what}: {reply!r}")

    def call(self, command: Command) -> Any:
        self.send([command])
        return self.read()

    def close(self) -> None:
        self.replies.close()
        self.socket.close()


def info(client: Client, section: str) -> dict[str, str]:
    """The fields of a section of INFO."""
    lines = client.call(f"INFO {section}").decode().splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)
