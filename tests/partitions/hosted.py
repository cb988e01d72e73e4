"""A server of the test kit on a host of the network."""

import contextlib
import itertools

import sandbox

from testkit import MODULE, Client, Server, info

PORT = 6379
PASSWORD = "correct-horse"
DURABLE = {"appendonly": "yes", "appendfsync": "always"}


class Hosted(Server):
    """Runs as in a container: `options` are its command line, and it has no file to rewrite.

    The rig controls it through a Unix socket, which no cut affects.
    """

    def __init__(self, network, host, home, options, modules=(MODULE,)):
        self.host = host
        self.ip = network.address(host)
        self.socket = sandbox.SCRATCH / f"{home.name}.socket"
        self.options = {"port": PORT, "requirepass": PASSWORD, "save": "", **options}
        super().__init__(home, modules=modules, wrapper=network.on(host))

    def __str__(self):
        return self.host

    def _choose_ports(self):
        self.port = PORT

    def _arguments(self):
        arguments = ["--bind", self.ip, "--unixsocket", self.socket]
        for module in self.modules:
            arguments += ["--loadmodule", module]
        for name, value in self.options.items():
            arguments += [f"--{name}", *(value if isinstance(value, list) else [value])]
        return arguments

    def connect(self):
        client = Client(self.socket)
        client.call(["AUTH", PASSWORD])
        return client

    def call(self, *arguments):
        """Connects anew each time, because failovers close connections."""
        with contextlib.closing(self.connect()) as client:
            return client.call(list(map(str, arguments)))

    def info(self, section):
        with contextlib.closing(self.connect()) as client:
            return info(client, section)

    def configure(self, options):
        """Changes settings now, and for the next start."""
        self.call("CONFIG", "SET", *itertools.chain(*options.items()))
        self.options.update(options)


class HostedSentinel(Hosted):
    """Has a file, in which it keeps what it learns."""

    def __init__(self, network, host, home, lines):
        self._lines = lines
        super().__init__(network, host, home, {}, modules=())

    def _arguments(self):
        file = self.home / "sentinel.conf"
        if not file.exists():
            lines = [f"port {PORT}", f"bind {self.ip}", f"unixsocket {self.socket}"]
            file.write_text("\n".join([*lines, f"requirepass {PASSWORD}", *self._lines, ""]))
        return [file, "--sentinel"]
