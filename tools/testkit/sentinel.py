"""A primary and its replica under a Sentinel."""

import contextlib
from pathlib import Path

from .server import Server
from .waits import wait_until


class Sentinel(Server):
    """A Sentinel that calls its primary `main`. `settings` apply to primary and replica."""

    kind = "sentinel"

    def __init__(self, home: Path, *settings: object, flavour: str | None = None) -> None:
        home.mkdir()
        with contextlib.ExitStack() as started:
            self.primary = Server(home / "primary", *settings, flavour=flavour)
            started.callback(self.primary.stop)
            follow = ("--replicaof", "127.0.0.1", self.primary.port)
            self.replica = Server(home / "replica", *settings, *follow, flavour=flavour)
            started.callback(self.replica.stop)
            self.replica.wait_until_synced()
            super().__init__(home / "sentinel", flavour=flavour)
            started.callback(self.crash)
            wait_until(
                "the Sentinel knows the replica", lambda: self.call("SENTINEL", "REPLICAS", "main")
            )
            self._started = started.pop_all()

    def _arguments(self) -> list[object]:
        (self.home / "sentinel.conf").write_text(
            f"port {self.port}\nbind 127.0.0.1\n"
            f"sentinel monitor main 127.0.0.1 {self.primary.port} 1\n"
            "sentinel down-after-milliseconds main 1000\n"
        )
        return ["sentinel.conf", "--sentinel"]

    def stop(self) -> None:
        self._started.close()
