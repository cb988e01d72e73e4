"""A primary and its replica under a Sentinel."""

import contextlib
from pathlib import Path

from .client import ReplyError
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

    def fail_over(self) -> None:
        """Runs a planned failover, and waits until the Sentinel names the replica as primary."""

        def is_accepted() -> bool:
            # It is refused until the Sentinel has had an INFO reply from the replica.
            with contextlib.suppress(ReplyError):
                return bool(self.call("SENTINEL", "FAILOVER", "main"))
            return False

        wait_until("the Sentinel starts a failover", is_accepted)
        self.wait_until_promoted()

    def wait_until_promoted(self) -> None:
        def is_named() -> bool:
            _, port = self.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")
            return int(port) == self.replica.port

        wait_until("the Sentinel names the new primary", is_named)
        # A promotion by Sentinel closes the replica's connections.
        self.replica.control = self.replica.connect()

    def stop(self) -> None:
        self._started.close()
