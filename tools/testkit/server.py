"""One Redis or Valkey with the module."""

import contextlib
import signal
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

from . import flavours
from .client import Client, ReplyError, info
from .paths import MODULE
from .process import Process, free_port
from .repeats import setting_up
from .waits import TIMEOUT_S, wait_until

PORT_ATTEMPTS = 20


class Server:
    """A server on a loopback port, which it keeps when it restarts.

    `home` is a folder to create. `settings` follow the last module on the command line, so those
    before the first `--option` are that module's arguments. `wrapper` is a command that runs the
    server, such as valgrind.
    """

    kind = "standalone"
    password: str | None = None

    def __init__(
        self,
        home: Path,
        *settings: object,
        flavour: str | None = None,
        modules: Sequence[Path] = (MODULE,),
        wrapper: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self.home = home
        self.flavour = flavour or flavours.DEFAULT
        if not flavours.program(self.flavour).exists():
            raise FileNotFoundError(f"server {self.flavour} is not installed: run make servers")
        self.settings = settings
        self.modules = modules
        self._wrapper = wrapper
        self._environment = environment
        # Scenarios that share a server run side by side.
        self._calling = threading.Lock()
        home.mkdir()
        for attempts_left in reversed(range(PORT_ATTEMPTS)):
            self._choose_ports()
            try:
                self.start_again()
                return
            except RuntimeError:
                # Another process can take a port before the server does.
                if not attempts_left or "already in use" not in self.log():
                    raise

    def start_again(self) -> None:
        """Starts the server after `crash` or `shut_down`, with the same port and files."""
        command = [*self._wrapper, flavours.program(self.flavour), *self._arguments()]
        self.process = Process(command, self.home, self._environment)
        self.process.wait_until_ready(self._is_ready)

    def _choose_ports(self) -> None:
        self.port = free_port()

    def _arguments(self) -> list[object]:
        arguments: list[object] = ["--port", self.port, "--bind", "127.0.0.1", "--save", ""]
        arguments += ["--repl-diskless-sync-delay", 0]
        for module in self.modules:
            arguments += ["--loadmodule", module]
        return [*arguments, *self.settings]

    def _is_ready(self) -> bool:
        try:
            self.control = self.connect()
            fields = self.info("default")
        except ConnectionError, FileNotFoundError, ReplyError:
            return False
        return int(fields["process_id"]) == self.process.pid and fields.get("loading", "0") == "0"

    def connect(self) -> Client:
        """A new, authenticated connection."""
        client = Client(self.port)
        if self.password:
            client.call(["AUTH", self.password])
        return client

    def address(self) -> dict[str, Any]:
        """What a conformance driver needs to connect."""
        return {"kind": self.kind, "port": self.port, "password": self.password, "tls_ca": None}

    def call(self, *arguments: object) -> Any:
        """Sends a command on the control connection and returns the reply."""
        with self._calling:
            return self.control.call(list(map(str, arguments)))

    def info(self, section: str) -> dict[str, str]:
        with self._calling:
            return info(self.control, section)

    def log(self) -> str:
        return self.process.log()

    def lock(self, key: str) -> dict[str, Any]:
        """The fields of LOCK.INFO."""
        return fields_of(self.call("LOCK.INFO", key))

    def waited(self, key: str) -> list[int]:
        """How many milliseconds each request in the queue has waited, in queue order."""
        return [fields_of(waiter)["waited"] for waiter in self.call("LOCK.QUEUE", key)]

    def wait_until_synced(self) -> None:
        """Waits until this replica has finished its first synchronisation."""
        wait_until(
            "the replica is in sync",
            lambda: self.info("replication").get("master_link_status") == "up",
        )

    def freeze(self) -> None:
        """Stops all replies while the connections stay open."""
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def crash(self) -> None:
        self.process.stop()

    def shut_down(self, save: bool = True) -> None:
        with contextlib.suppress(ConnectionError):
            self.call("SHUTDOWN", "SAVE" if save else "NOSAVE")
        self.process.wait(TIMEOUT_S)

    def stop(self) -> None:
        self.crash()


class SocketServer(Server):
    """A server that also listens on a Unix socket, which keeps TCP out of a measurement."""

    @property
    def socket(self) -> Path:
        return self.home / "socket"

    def _arguments(self) -> list[object]:
        return [*super()._arguments(), "--unixsocket", self.socket]

    def connect(self) -> Client:
        return Client(self.socket)


def fields_of(reply: list[Any]) -> dict[str, Any]:
    """Converts a flat list of names and values into a dictionary."""
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


class Stoppable(Protocol):
    def stop(self) -> None: ...


@contextlib.contextmanager
def temporary[Started: Stoppable](
    kind: Callable[..., Started], *settings: object, **options: Any
) -> Iterator[Started]:
    """Runs a server, cluster or Sentinel in a temporary folder for the length of a block."""
    with tempfile.TemporaryDirectory(prefix="redis-lock-") as folder:
        with setting_up(Path(folder)):
            started = kind(Path(folder) / "server", *settings, **options)
        try:
            yield started
        finally:
            started.stop()
