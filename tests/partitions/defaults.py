"""The faults that the default settings cover, on a primary with one replica.

Each ends with the old primary as a replica. docs/reference/guarantees.md lists what is not covered.
"""

import contextlib
import time

import faults
from hosted import PORT
from network import between
from replicated import Monitored

from testkit import wait_until

# A shorter lease can expire on the old primary before its fence is up.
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
    if isinstance(stage.layout, Monitored):
        # No client may reach it before then, since it restarts as a primary.
        primary.call("REPLICAOF", replica.ip, PORT)
    stage.heal()


FAULTS = [cut_off_the_primary, crash_after_lag, freeze_the_primary]


def strike(stage, fault):
    def is_settled():
        primaries = [server for server in stage.layout.servers if is_primary(server)]
        return len(primaries) == 1 and stage.layout.has_all_replicas()

    wait_until("one primary has its replica", is_settled, PATIENCE_S, interval=0.1)
    primary = stage.layout.leader()
    (replica,) = (server for server in stage.layout.servers if server is not primary)
    stage.tell(fault.__name__)
    fault(stage, primary, replica)
