"""Runs the script that restarts a quorum, with a busy lock, and locks taken during each restart."""

import contextlib
from functools import partial

from load import BUSY, Load, connect
from support import redis_lock

from testkit import runbook

# The script sleeps for twice this after each restart.
TTL_S = 4
MAX_TTL = f"lock.quorum-max-ttl {TTL_S * 1000}"
HOLDERS = 10


class Restarts:
    """The page's command to restart a node, which checks that the script has waited long enough."""

    def __init__(self, options, quorum, load):
        self.options = options
        self.quorum = quorum
        self.load = load
        # The last token of the busy lock before the latest restart was over.
        self.outdated = None

    def restart(self, node, release):
        self.check_recovery()
        node.shut_down(save=False)
        # The node misses the release of its hold, and the grant of another lock.
        self.load.wait_for_grants()
        self.load.hold_another()
        self.outdated = self.load.tokens[-2]
        for module in node.modules:
            (node.home / module.name).unlink()
            (node.home / module.name).symlink_to(release / module.name)
        node.start_again()
        assert f"{node}: WARNING: Stop no other node" in self.doctor()

    def check_recovery(self):
        if self.outdated is None:
            return
        for node in self.quorum.servers:
            token = node.lock(BUSY)["token"]
            assert token is None or token > self.outdated, f"{node} has a released hold"
            self.load.check(node)
        assert "Stop no other node" not in self.doctor()

    def doctor(self):
        return self.run("doctor")

    def run(self, *arguments):
        return redis_lock(self.options, self.quorum, self.quorum.servers[0], *arguments)[1]


def restart_nodes(options, quorum, releases):
    """Installs one release after the other."""
    with contextlib.closing(Load(connect(quorum, None), HOLDERS, TTL_S)) as load:
        restarts = Restarts(options, quorum, load)
        for release in releases:
            restart = partial(restarts.restart, release=release)
            text = runbook.command("quorum-operations.md", "restart-quorum", quorum.servers)
            runbook.run(quorum, text, options.program, ssh=restart)
            assert "waiters ?" not in restarts.run("top", "--once")
        restarts.check_recovery()
        load.finish(quorum.servers[0])
