"""Runs the two `preStop` commands of the values for Sentinel on plain processes."""

import argparse
import contextlib
import os
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from support import deployed

from testkit import ROOT, TIMEOUT_S, wait_until
from testkit.deployments import Monitored

VALUES = (ROOT / "packaging/kubernetes/sentinel.yaml").read_text()
PASSWORD = "a&b$c"


class Pods(Monitored):
    """As in the chart, the servers and the Sentinels have one password."""

    def _security(self, maintainer_rules: str = "") -> list[str]:
        lines = VALUES.partition("commonConfiguration: |-\n")[2].splitlines()
        settings = [line.strip() for line in lines if "loadmodule" not in line]
        settings = [line for line in settings if self.is_protected or "min-replicas" not in line]
        return [f"requirepass {PASSWORD}", f"masterauth {PASSWORD}", *settings]

    def _sentinel_security(self) -> list[str]:
        return [f"requirepass {PASSWORD}", f"sentinel auth-pass main {PASSWORD}"]


class TwoPodsAtTheDefaults(Pods):
    is_protected = False
    replicas = 1
    sentinel_count = 2


@contextlib.contextmanager
def pre_stop(
    section: str, program: Path, port: int, log: Path, login: dict[str, str]
) -> Iterator[subprocess.Popen[bytes]]:
    """Runs the section's command, with this port and these paths."""
    found = re.search(rf"^{section}:.*? - -c\n +- (.*?)\n(?! {{12}})", VALUES, re.M | re.S)
    assert found
    script = " ".join(found[1].split()).replace("6379", str(port))
    script = script.replace("/modules/redis-lock", str(program))
    script = script.replace("/proc/1/fd/1", str(log))
    environment = {"PATH": os.environ["PATH"], **login}
    with subprocess.Popen(["sh", "-c", script], env=environment, stdout=subprocess.DEVNULL) as hook:
        try:
            yield hook
        finally:
            hook.kill()


def replace_pod(program: Path, shard: Pods, number: int, login: dict[str, str]) -> None:
    """The kubelet runs both hooks at once, and stops each container when its hook has ended."""
    server, sentinel = shard.servers[number], shard.sentinels[number]
    log_file = server.home / "hook.log"
    with (
        pre_stop("sentinel", program, server.port, log_file, login) as sentinel_hook,
        pre_stop("replica", program, server.port, log_file, login) as server_hook,
    ):
        server_hook.wait(TIMEOUT_S)
        log = log_file.read_text()
        assert log, "the hook's output must reach the log"
        assert server.call("ROLE")[0] == b"slave", log
        assert sentinel_hook.poll() is None, "the Sentinel must outlast its server"
        server.shut_down(save=False)
        sentinel_hook.wait(TIMEOUT_S)
    sentinel.shut_down(save=False)
    server.start_again()
    sentinel.start_again()
    shard.wait_for_replicas()
    wait_until(
        "the append-only file is written",
        lambda: server.info("persistence")["aof_rewrite_in_progress"] == "0",
    )


def sentinel_outlasts_closed_connections(options: argparse.Namespace, _flavour: str) -> None:
    """A failover kills the clients of the old primary, among which can be the hook's `PING`."""
    # A real server cannot be made to kill just that connection before it answers.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        port = listener.getsockname()[1]
        with pre_stop("sentinel", options.program, port, Path(os.devnull), {}) as hook:
            for _ in range(3):
                listener.accept()[0].close()
            listener.close()
            assert hook.wait(TIMEOUT_S) == 0


def rollout(options: argparse.Namespace, flavour: str, layout: type[Pods]) -> None:
    """The chart gives the password as a file, or as a variable if it is told to."""
    with deployed(layout, flavour) as shard:
        file = shard.home / "password"
        file.write_text(PASSWORD)
        logins = [{"REDIS_PASSWORD_FILE": str(file)}, {"REDIS_PASSWORD": PASSWORD}]
        token = shard.primary().call("LOCK.ACQUIRE", "held", "alice", 60000)
        for turn, login in enumerate(logins):
            old = shard.primary()
            old.call("INCR", "count")
            replace_pod(options.program, shard, shard.servers.index(old), login)
            primary = shard.primary()
            assert primary is not old
            assert int(primary.call("GET", "count")) == turn + 1
            assert primary.call("LOCK.ACQUIRE", f"fresh{turn}", "bob", 1000) > 0
            assert primary.call("LOCK.RENEW", "held", "alice", 60000) > 0
            assert primary.lock("held")["token"] == token
