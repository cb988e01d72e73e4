"""Events for stop_hook.py in which several hosts of a shard stop at once."""

import contextlib
import re
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

from hold_back import is_held_back
from stops import WRITES
from support import is_primary

from testkit import wait_until
from testkit.deployments import Monitored, Sharded

# Longer than the hooks wait for a server of a stopping shard.
BOOT_S = 6


def stop_hosts(shard, systemd, stagger_s=0):
    """Stops every server, and returns them in the order in which they stopped."""
    stopped = []

    def stop(number, server):
        time.sleep(number * stagger_s)
        systemd.stop(server)
        stopped.append(server)

    with ThreadPoolExecutor(len(shard.servers)) as threads:
        list(threads.map(stop, range(len(shard.servers)), shard.servers))
    return stopped


def await_promotion(server):
    def is_promoted():
        # Sentinel closes the connections of the server that it promotes.
        with contextlib.suppress(ConnectionError):
            return is_primary(server)
        return False

    wait_until(f"{server} is the primary", is_promoted, interval=0.2)


def await_announcement(shard, server):
    """Until the application's Sentinel names `server`, the old primary could take its writes."""

    def is_named():
        address = shard.sentinels[-1].call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")
        return int(address[1]) == server.port

    wait_until(f"the Sentinel names {server}", is_named, interval=0.2)


def stored_writes(shard, server):
    with contextlib.closing(server.connect()) as client:
        if isinstance(shard, Sharded):
            client.call(["CONFIG", "SET", "cluster-allow-reads-when-down", "yes"])
            client.call(["READONLY"])
        return client.call(["SCARD", WRITES])


def slow_restarts_at_once(shard, systemd):
    """Only servers that take turns avoid a quiet time, and keep data that none of them saves."""

    def restart(server):
        systemd.stop(server)
        time.sleep(BOOT_S)
        server.start_again()

    with ThreadPoolExecutor(len(shard.servers)) as threads:
        list(threads.map(restart, shard.servers))


def drop_persistence(server):
    server.call("CONFIG", "SET", "appendonly", "no", "save", "")
    server.call("CONFIG", "REWRITE")


def slow_restarts_with_one_volatile_replica(shard, systemd):
    drop_persistence(shard.servers[2])
    slow_restarts_at_once(shard, systemd)


def reboot_with_a_volatile_spare(shard, systemd):
    """A replica with priority 0 is never promoted, so the promise holds without its persistence."""
    spare = shard.servers[2]
    spare.call("CONFIG", "SET", "replica-priority", 0)
    drop_persistence(spare)
    reboot(shard, systemd, replicas=shard.servers[1:2])
    spare.start_again()


def reboot(shard, systemd, stagger_s=0, replicas=None):
    """Every server has stored every write, so it does not matter which of them is back first."""
    primary, replicas = shard.servers[0], replicas or shard.servers[1:]
    stop_hosts(shard, systemd, stagger_s=stagger_s)
    primary.start_again()
    wanted = stored_writes(shard, primary)
    primary.crash()
    for replica in replicas:
        replica.start_again()
    stored = [stored_writes(shard, replica) for replica in replicas]
    primary.start_again()
    if systemd.hooked:
        assert wanted > 0
        assert stored == [wanted] * len(replicas), f"{stored} of {wanted} writes"


def reboot_a_second_apart(shard, systemd):
    reboot(shard, systemd, stagger_s=1)


def reboot_without_client_list(shard, systemd):
    deny(shard, "client|list")
    reboot(shard, systemd)


def reboot_and_the_first_is_promoted(shard, systemd):
    """The replica that stopped first is back first, and takes over if its layout allows that."""
    stopped = stop_hosts(shard, systemd)
    first = next(server for server in stopped if server is not shard.servers[0])
    first.start_again()
    if isinstance(shard, Monitored):
        await_announcement(shard, first)
    else:
        # The cluster may replace the primary just after its return, also without the hook. That
        # loses the writes of that moment, so only those from before the stop count.
        systemd.last_counted_write = time.monotonic()
        time.sleep(shard.timeout_s + BOOT_S)
    for server in stopped:
        if server is not first:
            server.start_again()


def reboot_during_the_promotion(shard, systemd):
    """The old primary is back before the application's Sentinel names the new one.

    Its new writes are lost then, also without the hook. Only those from before the stop count.
    """
    stopped = stop_hosts(shard, systemd)
    systemd.last_counted_write = time.monotonic()
    first = next(server for server in stopped if server is not shard.servers[0])
    first.start_again()
    await_promotion(first)
    for server in stopped:
        if server is not first:
            server.start_again()
    await_announcement(shard, first)


def reboot_with_old_hooks(numbers, shard, systemd):
    systemd.with_old_hook = [shard.servers[number] for number in numbers]
    reboot_and_the_first_is_promoted(shard, systemd)


def reboot_with_old_hooks_on_the_replicas(shard, systemd):
    reboot_with_old_hooks([1, 2], shard, systemd)


def reboot_with_old_hooks_on_the_primary(shard, systemd):
    reboot_with_old_hooks([0], shard, systemd)


def reboot_with_old_hooks_on_all_but_one_replica(shard, systemd):
    reboot_with_old_hooks([0, 1], shard, systemd)


def reboot_without_the_right_to_pause(shard, systemd):
    """Writes go on while the first replica leaves, so it is held back instead."""
    deny(shard, "client|pause")
    stopped = stop_hosts(shard, systemd)
    first = next(server for server in stopped if server is not shard.servers[0])
    first.start_again()
    assert is_held_back(first) == bool(systemd.hooked)
    for server in stopped:
        if server is not first:
            server.start_again()
    assert systemd.has_logged("cannot pause the writes") == bool(systemd.hooked)


def two_primaries_on_one_host(shard, systemd):
    """Simultaneous elections spoil each other only by chance, so this compares their times."""
    if not systemd.hooked:
        return
    neighbour = shard.processes[-2]
    name = neighbour.call("CLUSTER", "MYID")
    replicas = [shard.start_node() for _ in range(2)]
    for replica in replicas:
        for node in shard.processes:
            if node is not replica:
                replica.call("CLUSTER", "MEET", "127.0.0.1", node.port)
        wait_until("the node is known", lambda it=replica: name in it.call("CLUSTER", "NODES"))
        replica.call("CLUSTER", "REPLICATE", name.decode())
    wait_until(
        "the nodes agree",
        lambda: all(node.call("CLUSTER", "NODES").count(name) == 3 for node in shard.processes),
    )
    wait_until("the replicas are online", lambda: len(neighbour.call("ROLE")[2]) == 2)
    neighbour.call("CONFIG", "SET", "min-replicas-to-write", 1)
    neighbour.call("LOCK.QUIET", "END")

    primaries = [shard.servers[0], neighbour]
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(systemd.run_hook, primaries))
    assert not any(map(is_primary, primaries))
    logs = "".join(node.log() for node in shard.processes)
    first_election, second_election = logged_times(logs, "Starting a failover election")
    first_proof, _ = logged_times(logs, "<lock> redis-lock: accepted the old primary's proof")
    # A hook keeps its turn until the successor has the proof.
    assert second_election >= first_proof
    # A turn takes about a second on Redis, but can take less than a tenth on Valkey.
    if b"valkey_version" not in neighbour.call("INFO", "server"):
        assert (second_election - first_election).total_seconds() > 0.25


def logged_times(logs, words):
    times = re.findall(rf"^\S+ (.*?) . {words}", logs, re.M)
    return sorted(datetime.strptime(f"{one}Z", "%d %b %Y %H:%M:%S.%f%z") for one in times)


def hooks_die_during_their_pause(shard, systemd):
    if not systemd.hooked:
        return
    primary, replica, leaving = shard.servers
    leaving.crash()
    with ThreadPoolExecutor(2) as threads:
        hooks = [threads.submit(systemd.run_hook, server) for server in (primary, replica)]
        wait_until("writes are paused", lambda: systemd.has_logged("the whole shard is stopping"))
        systemd.kill_hooks()
        for hook in hooks:
            hook.result()


def a_waiting_replica_ends_its_pause(shard, systemd):
    """The hook takes the primary for stopping, and waits for a file that is never finished."""
    if not systemd.hooked:
        return
    primary, replica, leaving = shard.servers
    deny(shard, "client|list")
    leaving.crash()
    wait_until("the replica has a key", lambda: replica.call("DBSIZE"))
    replica.call("CONFIG", "SET", "appendonly", "no", "rdb-key-save-delay", 100_000_000)
    replica.call("CONFIG", "SET", "appendonly", "yes")
    systemd.run_hook(replica)
    replica.call("CONFIG", "SET", "appendonly", "no", "rdb-key-save-delay", 0)
    assert systemd.has_logged("stop: the whole shard is stopping")
    primary.call("SET", "after the pause", "")
    assert not any("+sdown master" in sentinel.log() for sentinel in shard.sentinels)


def deny(shard, command):
    for server in shard.servers:
        server.call("ACL", "SETUSER", "maintainer", f"-{command}")
        server.call("CONFIG", "REWRITE")
