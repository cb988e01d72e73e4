"""Ways in which a replaced primary gets a replica back, while its successor's locks are held.

Chance alone hardly ever finds them. Each starts from a new layout, and ends one lease after the
return, with the cut still in place.
"""

import time

from network import between
from replicated import Monitored
from stage import names

from testkit import wait_until


def wait_for_successor(stage, old):
    """Returns the new primary and its replica, once its quiet time is over."""
    others = [server for server in stage.layout.servers if server is not old]

    def has_successor():
        others.reverse()
        return stage.layout.online_replicas(others[0])

    wait_until("a replica takes over, and the other follows it", has_successor, interval=0.1)
    new, replica = others
    stage.tell(f"{new} has taken over")
    stage.wait_for_grant(key="busy")
    # A long lease can outlast the failover, and is then renewed and not granted anew.
    stage.load.wait_until_held("leader")
    return new, replica


def wait_for_return(stage, old):
    # In a cluster, epochs keep a replica from returning.
    if isinstance(stage.layout, Monitored):
        wait_until(
            "the old primary has a replica", lambda: stage.layout.online_replicas(old), interval=0.2
        )
        stage.tell(f"{old} has a replica again")
    time.sleep(stage.layout.ttl_ms / 1000)


def successor_crosses_over(stage):
    """The cut moves, and the new primary meets the Sentinel that missed the failover.

    It takes that one over ten seconds to act, so only longer leases are still running then.
    """
    old = stage.layout.leader()
    stage.isolate(site := stage.layout.site(old))
    new, _ = wait_for_successor(stage, old)
    stage.isolate(site | {new.host})
    wait_for_return(stage, old)


def stale_watcher_takes_over(stage):
    """The cut moves, so that only the Sentinel that missed the failover reaches the servers.

    The new primary's clients go on renewing until that Sentinel points it at the old one.
    """
    layout = stage.layout
    old = layout.leader()
    stage.isolate(site := layout.site(old))
    others = {server.host for server in wait_for_successor(stage, old)}
    informed = {watcher.host for watcher in layout.watchers} - site
    links = stage.network.isolating(site) - between(site - set(layout.clients), others)
    links |= between(informed, others)
    stage.cut(f"let {names(others)} reach {old}'s site instead of {names(informed)}", links)
    wait_for_return(stage, old)


def original_command_lines(stage):
    """The old primary restarts with all of its data, and a replica with `--replicaof` it."""
    layout = stage.layout
    old = layout.leader()
    stage.crash(old)
    # Its client must not be the next holder, and its Sentinel must not correct the command line.
    stage.isolate(site := layout.site(old))
    _, replica = wait_for_successor(stage, old)
    stage.restart(old)
    stage.crash(replica)
    stage.isolate(site | {replica.host})
    stage.restart(replica)
    wait_for_return(stage, old)
