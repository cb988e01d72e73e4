"""One cell of the table of gaps.py, inside a sandbox. Its last line is two numbers of seconds.

usage: gap.py FOLDER LAYOUT killed|cut [after-restart]
"""

import functools
import itertools
import sys
import time
from pathlib import Path

from etcd import Etcd
from load import Load
from replicated import Monitored, Sharded

from quorum import Quorum, ThreeHosts

TTL_MS = 5000
# After a restart, the packages' default: a short lease would expire before the second fault.
LONG_TTL_MS = 30_000
DOWN_S = 8
WARM_UP_S = 2
# A server that was lost can go on granting for a while, and stop only then.
LEAST_WATCH_S = 6

# Each with the words of its row.
LAYOUTS = {
    "sentinel": ("Sentinel, the primary", functools.partial(Monitored, is_durable=False)),
    "cluster": ("cluster, a primary", functools.partial(Sharded, is_durable=False)),
    "quorum3": ("quorum of three, a node", functools.partial(Quorum, is_durable=True, size=3)),
    "quorum5": ("quorum of five, a node", functools.partial(Quorum, is_durable=True, size=5)),
    "hosts": ("quorum of three, a node with its coordinator", ThreeHosts),
    "etcd": ("etcd, the leader of three", Etcd),
}


def longest_gap(holds, start):
    """Counts the gaps that end after `start`."""
    times = sorted(hold.since for hold in holds)
    return max(later - earlier for earlier, later in itertools.pairwise(times) if later > start)


def restart_follower(layout):
    leader = layout.leader()
    follower = next(server for server in layout.servers if server is not leader)
    follower.crash()
    time.sleep(DOWN_S)
    follower.start_again()
    layout.wait_until_healthy()


def main(folder, name, fault, after_restart=None):
    ttl_ms, probe = (LONG_TTL_MS, "key_probe.py") if after_restart else (TTL_MS, "probe.py")
    # On a disk, since etcd and the nodes wait for theirs.
    layout = LAYOUTS[name][1](Path(folder), ttl_ms)
    load = Load(layout, probe)
    everybody = [{"host": host} for host in layout.clients]
    load.wait_for("each client is granted a lock", everybody)
    if after_restart:
        restart_follower(layout)
    time.sleep(WARM_UP_S)
    server, start = layout.leader(), time.monotonic()
    if fault == "killed":
        server.crash()
    else:
        layout.network.cut(layout.network.isolating([server.host]))
    time.sleep(LEAST_WATCH_S)
    load.wait_for("each client is granted a lock again", everybody)
    holds = load.holds()
    by_client = [[hold for hold in holds if hold.host == host] for host in layout.clients]
    print(longest_gap(holds, start), max(longest_gap(own, start) for own in by_client))


if __name__ == "__main__":
    main(*sys.argv[1:])
