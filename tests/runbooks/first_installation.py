"""Follows docs/setup.md from servers that have data and passwords, but no module."""

import contextlib
import threading

from support import deployed, has_data, is_plain, redis_lock, store_data

from testkit import ReplyError, runbook, wait_until
from testkit.access import documented_rules
from testkit.deployments import PASSWORD, SENTINEL_PASSWORD, Installed, Monitored, Single


class AsFound:
    """One password for everything on the servers, which only the replicas know as masterauth."""

    def _start_protected(self, *lines, **_):
        is_replica = any(line.startswith("replicaof") for line in lines)
        return self._start(
            f"requirepass {PASSWORD}",
            "enable-module-command local",
            "repl-diskless-sync-delay 0",
            *[f"masterauth {PASSWORD}"] * is_replica,
            *lines,
            modules=[],
        )

    def _end_quiet_time(self, server):
        """There is none without the module."""

    def _sentinel_security(self):
        return [f"requirepass {SENTINEL_PASSWORD}", f"sentinel auth-pass main {PASSWORD}"]

    @property
    def login(self):
        return {"REDISCLI_AUTH": PASSWORD, "REDIS_LOCK_SENTINEL_AUTH": SENTINEL_PASSWORD}


@contextlib.contextmanager
def counting(deployment):
    """An application that writes all along. No write that was acknowledged may be lost."""
    counts, is_over = [0], threading.Event()

    def count():
        while not is_over.wait(0.02):
            for server in deployment.servers:
                with contextlib.suppress(OSError, ReplyError):
                    counts.append(server.call("INCR", "visits"))

    thread = threading.Thread(target=count)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
    assert len(counts) > 1
    assert counts == sorted(set(counts)), "a write was lost"


def steps(deployment):
    if isinstance(deployment, Single):
        loading = ["setup: One server", "setup: Settings for one server"]
    else:
        loading = ["setup: With replicas", "1. Restart the replicas"]
        loading += [*runbook.waiting_steps(deployment), runbook.program_step(deployment)]
        loading += ["3. Move the clients"] * is_plain(deployment)
        loading += ["4. Restart the old primary", "setup: Settings for replicas"]
    is_monitored = isinstance(deployment, Monitored)
    return [
        *loading,
        "setup: Settings for every layout",
        "setup: Rights of applications",
        *["setup: Rights of Sentinels"] * is_monitored,
        "setup: 6. Ask the doctor",
        "setup: 7. Give jobs the address and the password",
        *["setup: The file under Sentinel"] * is_monitored,
        "setup: cron and systemd",
    ]


def restart_service(server):
    server.shut_down()
    server.start_again()


def check_rules(server, user, *roles):
    """The page and the table of roles give the same commands."""
    table = [rule for rule in documented_rules(*roles) if rule != "+client|setinfo"]
    server.call("ACL", "SETUSER", "table", *table)
    rules = [server.call("ACL", "GETUSER", name)[5].split() for name in (user, "table")]
    assert set(rules[0]) == set(rules[1]), rules
    server.call("ACL", "DELUSER", "table")


def install(options, flavour, layout):
    with deployed(type(layout.__name__, (AsFound, layout), {}), flavour) as deployment:
        first, home = deployment.servers[0], deployment.home
        store_data(first)
        (home / "report").write_text('#!/bin/sh\necho "$REDIS_LOCK_USER $LOCK_TOKEN" >ran\n')
        (home / "report").chmod(0o755)
        # The Sentinel, the replica that takes over, or the only server.
        entry = deployment.processes[-1] if layout is Monitored else deployment.servers[:2][-1]
        servers = " ".join(map(str, deployment.servers))
        with counting(deployment):
            runbook.run(
                deployment,
                steps(deployment),
                options.program,
                prologue=f"old={first} servers=({servers}) primary={entry} HOME={home}; cd",
                add_line=Installed.add_line,
                restart_service=restart_service,
                move_clients=lambda _: None,
            )
        user, token = (home / "ran").read_text().split()
        assert (user, token.isdigit()) == ("jobs", True)
        assert (home / "redis-lock.env").stat().st_mode & 0o077 == 0
        check_rules(first, "jobs", "application", "with Sentinel")
        if layout is Monitored:
            check_rules(first, "watcher", "Sentinel")

        # Everything was saved.
        first.crash()
        first.start_again()
        wait_until("the data is back", lambda: has_data(first))
        assert b"jobs" in first.call("ACL", "USERS")
        wait_until(
            "the doctor is content",
            lambda: redis_lock(options, deployment, first, "doctor")[0] == 0,
        )
        return steps(deployment)
