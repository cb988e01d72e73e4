"""Servers as an operator runs them: from configuration files, with modules that can be replaced."""

import contextlib
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from . import flavours
from .access import documented_rules
from .client import info
from .paths import MODULE
from .server import Server
from .waits import wait_until

DURABLE = ("appendonly yes", "appendfsync always")

# The passwords of the default users in a secured deployment. Any other user's is its name.
PASSWORD = "of-the-servers"
SENTINEL_PASSWORD = "of-the-sentinels"


def user_line(name: str, role: str, on: str = "server") -> str:
    """A user with the rules that the operating guide gives to this role."""
    return f"user {name} on >{name} {' '.join(documented_rules(role, on))}"


class Installed(Server):
    """A server whose `settings` are lines of its file, which it may rewrite."""

    # Follow the file on the command line of the next start.
    options: Sequence[object] = ()

    def __str__(self) -> str:
        return f"127.0.0.1:{self.port}"

    def _choose_ports(self) -> None:
        super()._choose_ports()
        for name, _, value in (str(line).partition(" ") for line in self.settings):
            if name == "requirepass":
                (self.password,) = shlex.split(value)
        lines = [f"port {self.port}", "bind 127.0.0.1"]
        lines += [f'loadmodule "{self.home / module.name}"' for module in self.modules]
        lines += map(str, self.settings)
        (self.home / "server.conf").write_text("\n".join(lines) + "\n")
        for module in self.modules:
            self._install(module)

    def _install(self, module: Path) -> None:
        (self.home / module.name).unlink(missing_ok=True)
        (self.home / module.name).symlink_to(module)

    def _arguments(self) -> list[object]:
        is_sentinel = any(str(line).startswith("sentinel ") for line in self.settings)
        return ["server.conf", *["--sentinel"] * is_sentinel, *self.options]

    def add_line(self, line: str) -> None:
        with (self.home / "server.conf").open("a") as file:
            print(line, file=file)

    def call(self, *arguments: object) -> Any:
        """Connects anew each time, because failovers close connections."""
        with contextlib.closing(self.connect()) as client:
            return client.call(list(map(str, arguments)))

    def info(self, section: str) -> dict[str, str]:
        with contextlib.closing(self.connect()) as client:
            return info(client, section)

    def restart(self, release: Path) -> None:
        """Restarts with the modules in the folder `release`."""
        self.shut_down()
        for module in self.modules:
            self._install(release / module.name)
        self.start_again()


class Deployment:
    """`servers` are those that hold the locks. `timeout_s` is how soon one counts as down.

    A subclass may set `is_secured` for passwords and the documented ACL users, and clear
    `is_protected` for servers with Redis' defaults in place of the settings for locks.
    """

    is_secured = False
    is_protected = True

    def __init__(
        self,
        home: Path,
        flavour: str,
        module: Path = MODULE,
        max_ttl_ms: int = 60000,
        timeout_s: int = 5,
    ) -> None:
        self.home = home
        self.flavour = flavour
        self.module = module
        self.max_ttl_ms = max_ttl_ms
        self.timeout_s = timeout_s
        self.servers: list[Installed] = []
        self.processes: list[Installed] = []
        home.mkdir()
        try:
            self._set_up()
        except BaseException:
            self.stop()
            raise

    def _set_up(self) -> None:
        raise NotImplementedError

    def _start(self, *lines: str, modules: Sequence[Path]) -> Installed:
        home = self.home / str(len(self.processes))
        self.processes.append(Installed(home, *lines, flavour=self.flavour, modules=modules))
        return self.processes[-1]

    def _start_protected(self, *lines: str, needs_replicas: bool = False) -> Installed:
        protection = [
            'save ""',
            f"lock.max-ttl {self.max_ttl_ms}",
            f"min-replicas-max-lag {self.timeout_s - 3}",
            f"min-replicas-to-write {int(needs_replicas)}",
        ]
        return self._start(
            "repl-diskless-sync-delay 0",
            *protection * self.is_protected,
            *self._security(),
            *lines,
            modules=[self.module],
        )

    def _end_quiet_time(self, server: Installed) -> None:
        server.call("LOCK.QUIET", "END")

    def _security(self, maintainer_rules: str = "") -> list[str]:
        lines = [
            f"requirepass {PASSWORD}",
            f"{user_line('maintainer', 'maintainer')} {maintainer_rules}",
            user_line("sentinel", "Sentinel"),
            user_line("replica", "replica"),
            "masteruser replica",
            "masterauth replica",
        ]
        return lines * self.is_secured

    @property
    def login(self) -> dict[str, str]:
        """The environment of whoever maintains the deployment."""
        variables = ["REDIS_LOCK_USER", "REDIS_LOCK_AUTH"]
        variables += ["REDIS_LOCK_SENTINEL_USER", "REDIS_LOCK_SENTINEL_AUTH"]
        values = ["maintainer", "maintainer", "keeper", "keeper"]
        return dict(zip(variables, values, strict=True)) if self.is_secured else {}

    def stop(self) -> None:
        for process in self.processes:
            process.stop()


class Single(Deployment):
    """One server without persistence."""

    lines: tuple[str, ...] = ()

    def _set_up(self) -> None:
        self.servers = [self._start_protected(*self.lines)]
        self._end_quiet_time(self.servers[0])


class DurableSingle(Single):
    lines = DURABLE


class Replicated(Deployment):
    """A primary and its replicas."""

    replicas = 2

    def _set_up(self) -> None:
        self._start_servers()
        self.wait_for_replicas()
        self._end_quiet_time(self.primary())

    def _start_servers(self) -> None:
        self.servers = [self._start_protected(needs_replicas=True)]
        line = f"replicaof 127.0.0.1 {self.servers[0].port}"
        for _ in range(self.replicas):
            self.servers.append(self._start_protected(line, needs_replicas=True))

    def primary(self) -> Installed:
        """Fails unless there is exactly one."""
        (primary,) = (server for server in self.servers if server.call("ROLE")[0] == b"master")
        return primary

    def wait_for_replicas(self) -> None:
        def are_online() -> bool:
            replicas = self.primary().call("ROLE")[2]
            links = [
                server.info("replication").get("master_link_status") for server in self.servers
            ]
            return len(replicas) == links.count("up") == self.replicas

        wait_until("the primary has its replicas", are_online)


class Monitored(Replicated):
    """The same under three Sentinels, which call the primary `main`."""

    sentinel_count = 3

    def _set_up(self) -> None:
        super()._set_up()
        lines = (
            f"sentinel monitor main 127.0.0.1 {self.primary().port} 2",
            f"sentinel down-after-milliseconds main {self.timeout_s * 1000}",
            # After a split vote, the next election waits for twice this time.
            f"sentinel failover-timeout main {self.timeout_s * 2000}",
            *self._sentinel_security(),
        )
        self.sentinels = [self._start(*lines, modules=[]) for _ in range(self.sentinel_count)]

        def knows_all(sentinel: Installed) -> bool:
            counts = f"slaves={self.replicas},sentinels={self.sentinel_count}"
            return counts in sentinel.info("sentinel")["master0"]

        wait_until("the Sentinels know everybody", lambda: all(map(knows_all, self.sentinels)))

    def _sentinel_security(self) -> list[str]:
        lines = [
            f"requirepass {SENTINEL_PASSWORD}",
            user_line("keeper", "maintainer", on="Sentinel"),
            "sentinel auth-user main sentinel",
            "sentinel auth-pass main sentinel",
        ]
        return lines * self.is_secured


class Sharded(Replicated):
    """The same as a shard of a cluster. Two more primaries vote, and have the lowest slots."""

    first_slot = 2
    lines: tuple[str, ...] = ()

    def start_node(self, needs_replicas: bool = True) -> Installed:
        """An empty node that knows no other."""
        return self._start_protected(
            *flavours.cluster_lines(self.flavour),
            "cluster-allow-replica-migration no",
            f"cluster-node-timeout {self.timeout_s * 1000}",
            *self.lines,
            needs_replicas=needs_replicas,
        )

    def _start_servers(self) -> None:
        count = self.replicas + 1
        self.servers = [self.start_node() for _ in range(count)]
        primary, *replicas = self.servers
        primary.call("CLUSTER", "ADDSLOTSRANGE", self.first_slot, 16383)
        for slots in ((0, 0), (1, self.first_slot - 1)):
            self.start_node(needs_replicas=False).call("CLUSTER", "ADDSLOTSRANGE", *slots)
        for number, node in enumerate(self.processes):
            node.call("CLUSTER", "SET-CONFIG-EPOCH", number + 1)
            for other in self.processes[:number]:
                node.call("CLUSTER", "MEET", "127.0.0.1", other.port)
        name = primary.call("CLUSTER", "MYID")
        self._wait_until_all_list(name, times=1)
        for replica in replicas:
            replica.call("CLUSTER", "REPLICATE", name.decode())
        self._wait_until_all_list(name, times=count)

    def _wait_until_all_list(self, name: bytes, times: int) -> None:
        def lists(node: Installed) -> bool:
            is_up = b"cluster_state:ok" in node.call("CLUSTER", "INFO")
            return is_up and node.call("CLUSTER", "NODES").count(name) == times

        wait_until("the nodes agree", lambda: all(map(lists, self.processes)))


class Quorum(Deployment):
    """Three nodes, each of which is a coordinator too."""

    lines: tuple[str, ...] = DURABLE

    def _set_up(self) -> None:
        coordinator = self.module.with_name(self.module.name.replace("redis_lock", "redis_quorum"))
        lines = [*self.lines * self.is_protected, f"quorum.node-timeout {self.timeout_s * 100}"]
        lines += self._security(" ".join(documented_rules("maintainer", on="coordinator")))
        lines += [f"quorum.password {PASSWORD}"] * self.is_secured
        self.servers = [self._start(*lines, modules=[self.module, coordinator]) for _ in range(3)]
        for node in self.servers:
            node.call("CONFIG", "SET", "quorum.nodes", ",".join(map(str, self.servers)))
            node.call("CONFIG", "REWRITE")
            self._end_quiet_time(node)
