"""Events for stop_hook.py in a shard with one replica and the module's defaults."""

import reboots
from stop_layouts import AtTheDefaults
from stops import Systemd
from support import is_primary

from testkit import wait_until


def rolling_restart(shard: AtTheDefaults, systemd: Systemd) -> None:
    """No server is held back, since it is the only one that could replace a crashed primary."""
    for server in reversed(shard.servers):
        systemd.restart(server)
        shard.wait_for_replicas()
    assert is_primary(shard.servers[1]) == bool(systemd.hooked)
    assert not any("held back" in server.log() for server in shard.servers)


def reboot_and_the_replica_is_promoted(
    shard: AtTheDefaults, systemd: Systemd, stagger_s: float = 0
) -> None:
    """The hooks may have swapped the roles, so this starts whichever server is the replica."""
    reboots.stop_hosts(shard, systemd, stagger_s)
    replica, primary = sorted(
        shard.servers,
        key=lambda server: "\nreplicaof " not in (server.home / "server.conf").read_text(),
    )
    replica.start_again()
    reboots.await_announcement(shard, replica)
    primary.start_again()


def reboot_just_after_the_handover(shard: AtTheDefaults, systemd: Systemd) -> None:
    reboot_and_the_replica_is_promoted(shard, systemd, stagger_s=4)


def replica_leaves_during_the_search(shard: AtTheDefaults, systemd: Systemd) -> None:
    """The hook ends without waiting for the Sentinels, whose hello messages the pause blocks."""
    primary, replica = shard.servers

    def hook_is_listening() -> bool:
        return primary.call("PUBSUB", "NUMSUB", "__sentinel__:hello")[1] > len(shard.sentinels)

    primary.call("CLIENT", "PAUSE", 60_000, "WRITE")
    with systemd.restarting(primary):
        if systemd.hooked:
            wait_until("the hook waits for a hello message", hook_is_listening)
        replica.crash()
    replica.start_again()
    assert systemd.has_logged("no replica that keeps running") == bool(systemd.hooked)
    assert not systemd.has_logged("cannot ask the Sentinels")


def primary_leaves_during_the_search(shard: AtTheDefaults, systemd: Systemd) -> None:
    """The replica stops before Sentinel can promote it."""
    primary, replica = shard.servers

    def hook_is_listening() -> bool:
        channel = ("PUBSUB", "NUMSUB", "__sentinel__:hello")
        return any(server.call(*channel)[1] > len(shard.sentinels) for server in shard.servers)

    for server in shard.servers:
        server.call("CLIENT", "PAUSE", 60_000, "WRITE")
    with systemd.restarting(replica):
        if systemd.hooked:
            wait_until("the hook waits for a hello message", hook_is_listening)
        primary.crash()
    primary.start_again()
    assert systemd.has_logged("the primary does not reply") == bool(systemd.hooked)
    assert not systemd.has_logged("cannot ask the Sentinels")


def restart_with_old_hooks_on_the_replica(shard: AtTheDefaults, systemd: Systemd) -> None:
    systemd.with_old_hook = shard.servers[1:]
    rolling_restart(shard, systemd)
