"""A link to a server that can be slow, silent or cut."""

import contextlib
import queue
import re
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from .server import Server
from .waits import TIMEOUT_S

# Data and when it is due. Empty data stands for the end of the stream.
Chunks = queue.SimpleQueue[tuple[bytes, float]]


class Stall:
    """Holds back the first data that matches, and what follows it in that direction."""

    def __init__(self, pattern: bytes) -> None:
        self._pattern = re.compile(pattern, re.IGNORECASE)
        self._once = threading.Lock()
        self._begun = threading.Event()
        self._ended = threading.Event()

    def wait(self) -> None:
        """Waits until data is being held back."""
        if not self._begun.wait(TIMEOUT_S):
            raise TimeoutError(f"no data matched {self._pattern.pattern!r}")

    def end(self) -> None:
        self._ended.set()

    def apply(self, data: bytes) -> None:
        if self._pattern.search(data) and self._once.acquire(blocking=False):
            self._begun.set()
            self._ended.wait()


class Proxy:
    """Forwards a loopback port to a server. `delay` is seconds each way, and may be changed."""

    def __init__(self, server: Server, delay: float = 0) -> None:
        self.server = server
        self.delay = delay
        self._flowing = threading.Event()
        self._flowing.set()
        self._sockets: set[socket.socket] = set()
        self._recording: bytearray | None = None
        self._stalls: list[Stall] = []
        self._replacements: dict[bytes, bytes] = {}
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.port: int = self._listener.getsockname()[1]
        self._acceptor = spawn(self._accept)

    def address(self) -> dict[str, Any]:
        return {**self.server.address(), "port": self.port}

    def freeze(self) -> None:
        """Holds all data back until `thaw`, while connections stay open."""
        self._flowing.clear()

    def thaw(self) -> None:
        self._flowing.set()

    def stall(self, pattern: bytes) -> Stall:
        """Holds back one request or reply, while other connections go on."""
        self._stalls.append(Stall(pattern))
        return self._stalls[-1]

    def replace(self, old: bytes, new: bytes) -> None:
        """Changes these bytes in all further data, unless two reads have split them."""
        self._replacements = {**self._replacements, old: new}

    def record(self) -> bytearray:
        """Returns a buffer that gets all data from now on as it is read, in both directions."""
        self._recording = bytearray()
        return self._recording

    def cut(self) -> None:
        """Closes the current connections and drops their data. New connections work."""
        for connection in self._sockets.copy():
            shut_down(connection)

    def stop(self) -> None:
        shut_down(self._listener)
        self._listener.close()
        self._acceptor.join()
        self.cut()
        self.thaw()
        for stall in self._stalls:
            stall.end()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self._sockets.add(client)
                spawn(self._serve, client)

    def _serve(self, client: socket.socket) -> None:
        with client, socket.socket() as server, contextlib.suppress(OSError):
            self._sockets.add(server)
            server.connect(("127.0.0.1", self.server.address()["port"]))
            replies = spawn(self._forward, server, client)
            self._forward(client, server)
            replies.join()
        self._sockets -= {client, server}

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        # Reading goes on during a delay, so that the delays of a pipeline do not add up.
        chunks = Chunks()
        writer = spawn(self._deliver, chunks, target)
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                if self._recording is not None:
                    self._recording.extend(data)
                chunks.put((data, time.monotonic() + self.delay))
        chunks.put((b"", 0))
        writer.join()

    def _deliver(self, chunks: Chunks, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                data, due = chunks.get()
                time.sleep(max(0, due - time.monotonic()))
                self._flowing.wait()
                if not data:
                    break
                for stall in self._stalls:
                    stall.apply(data)
                for old, new in self._replacements.items():
                    data = data.replace(old, new)
                target.sendall(data)
        shut_down(target)


def spawn(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def shut_down(connection: socket.socket) -> None:
    """Wakes the threads that wait on a socket, which closing it would not."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
