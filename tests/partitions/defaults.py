"""The faults that the default settings cover, on a primary with one replica.

docs/reference/guarantees.md lists what is not covered.
"""

import contextlib
import time

import faults
from network import between

from testkit import wait_until

TTL_MS = 15_000
PATIENCE_S = 120


def is_primary(server):
    with contextlib.suppress(ConnectionError):
        return server.info("replication")["role"] == "master"
    return False


def wait_for_successor(stage, successor):
    """Waits until the successor has granted a lock, which it does only after its pause."""

    def has_granted():
        fields = successor.info("lock")
        return int(fields["lock_grants"]) + int(fields["lock_handovers"])

    before = has_granted()
    wait_until("the promotion", lambda: is_primary(successor), PATIENCE_S, interval=0.1)
    stage.tell(f"{successor} was promoted")
    wait_until("the successor grants", lambda: has_granted() > before, PATIENCE_S, interval=0.1)
    stage.tell(f"{successor} grants locks")


def cut_off_the_primary(stage, primary, replica):
    """Its clients go on reaching it, and so does the Sentinel of its site."""
    stage.isolate(stage.layout.site(primary))
    wait_for_successor(stage, replica)
    stage.heal()


def freeze_the_primary(stage, primary, replica):
    with faults.paused(stage, primary.process, f"the server on {primary}"):
        wait_for_successor(stage, replica)


def crash_after_lag(stage, primary, replica):
    stage.cut("cut the replica's link", between({primary.host}, {replica.host}))
    time.sleep(stage.random.uniform(1, 4))
    stage.isolate({primary.host})
    stage.crash(primary)
    wait_for_successor(stage, replica)
    stage.restart(primary)
    stage.heal()


def successor_crashes_before_the_demotion(stage, primary, replica):
    """The cut heals, and Sentinel gives the old primary its role back. It never was a replica."""
    cut_off_the_primary(stage, primary, replica)
    time.sleep(stage.random.uniform(1, 3))
    stage.crash(replica)
    time.sleep(TTL_MS / 1000 + 5)
    stage.restart(replica)


def restart_behind_a_cut(stage, primary, replica):
    """The old primary starts again where only its own site reaches it."""
    stage.crash(primary)
    wait_for_successor(stage, replica)
    stage.isolate(stage.layout.site(primary))
    stage.restart(primary)
    # Long enough for any pause of its own to end.
    time.sleep(TTL_MS / 1000 + 25)
    stage.heal()


def quick_faults(stage, *servers):
    """Cuts, freezes and restarts of either server that follow each other within seconds."""
    for _ in range(6):
        server, seconds = stage.random.choice(servers), stage.random.uniform(1, 9)
        match stage.random.choice(["cut", "freeze", "restart"]):
            case "cut":
                stage.isolate(stage.layout.site(server))
                time.sleep(seconds)
                stage.heal()
            case "freeze":
                with faults.paused(stage, server.process, f"the server on {server}"):
                    time.sleep(seconds)
            case "restart":
                stage.crash(server)
                time.sleep(seconds)
                stage.restart(server)
        time.sleep(stage.random.uniform(1, 6))


FAULTS = [
    successor_crashes_before_the_demotion,
    restart_behind_a_cut,
    quick_faults,
    cut_off_the_primary,
    crash_after_lag,
    freeze_the_primary,
]


def strike(stage, fault):
    def is_settled():
        primaries = [server for server in stage.layout.servers if is_primary(server)]
        return len(primaries) == 1 and stage.layout.has_all_replicas()

    wait_until("one primary has its replica", is_settled, PATIENCE_S, interval=0.1)
    primary = stage.layout.leader()
    (replica,) = (server for server in stage.layout.servers if server is not primary)
    stage.tell(fault.__name__)
    fault(stage, primary, replica)
