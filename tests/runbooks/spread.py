"""Follows the doctor's advice for a cluster whose primaries have gathered on one host."""

import argparse
import re

from support import deployed, is_primary, redis_lock

from testkit import runbook, wait_until
from testkit.deployments import Installed, Sharded


class OnThreeHosts(Sharded):
    """The hosts are loopback addresses. The shard with replicas begins beside another primary."""

    hosts = (2, 3, 4, 2, 3)

    def start_node(self, needs_replicas: bool = True) -> Installed:
        host = f"127.0.0.{self.hosts[len(self.processes)]}"
        self.lines = (f"bind 127.0.0.1 {host}", f"cluster-announce-ip {host}")
        return super().start_node(needs_replicas)


def crowded_host(options: argparse.Namespace, flavour: str) -> None:
    def doctor() -> str:
        def is_content() -> bool:
            outcomes.append(redis_lock(options, cluster, cluster.servers[0], "doctor"))
            return outcomes[-1][0] == 0

        outcomes: list[tuple[int, str]] = []
        wait_until("the doctor is content", is_content, interval=0.2)
        return outcomes[-1][1]

    with deployed(OnThreeHosts, flavour) as cluster:
        for node in cluster.processes[-2:]:
            node.call("LOCK.QUIET", "END")
        warning = r"WARNING: The host 127.0.0.2 has 2 of the 3 primaries.* Run (.*)\.\n"
        (command,) = re.findall(warning, doctor())
        runbook.run(cluster, command, options.program)
        assert is_primary(cluster.servers[2])
        assert "The host" not in doctor()
