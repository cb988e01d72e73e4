"""Runs stops with and without the stop hook, which must lose nothing that is kept without it.

`make test-stop-hook` builds what this needs, and puts tools/ on the module path.
"""

import argparse
import contextlib
from functools import partial
from pathlib import Path

import default_stops
import reboots
from stop_layouts import (
    Cluster,
    ClusterAtTheDefaults,
    ClusterOfFive,
    ClusterWithoutPersistence,
    ClusterWithSnapshots,
    LaxCluster,
    LaxClusterWithSnapshots,
    Plain,
    Sentinel,
    SentinelAtTheDefaults,
    SentinelOfFive,
    SentinelOfTwo,
    SentinelSavingAtStop,
    SentinelWithoutPersistence,
    SentinelWithProxy,
    SentinelWithSnapshots,
    StockCluster,
)
from stops import LONG_PAUSE_S, Application, Systemd
from support import deployed, is_primary, redis_lock
from workers import run_cases

from testkit import flavours, wait_until
from testkit.repeats import Raised


def primary_restarts(shard, systemd):
    systemd.restart(shard.servers[0])


def replicas_first(shard, systemd):
    for server in reversed(shard.servers):
        systemd.restart(server)


def primary_first(shard, systemd):
    for server in shard.servers:
        systemd.restart(server)


def same_primary_twice(shard, systemd):
    first, second, third = shard.servers
    third.call("CONFIG", "SET", "replica-priority", 0)
    for server in (first, second, first):
        systemd.restart(server)


def barred_replicas(shard, systemd):
    primary, *replicas = shard.servers
    for replica in replicas:
        replica.call("CONFIG", "SET", "cluster-replica-no-failover", "yes")
    if systemd.hooked:
        systemd.run_hook(primary)
        assert systemd.has_logged("cluster-replica-no-failover yes")
    # Among equals, the hook would choose the other one.
    allowed = min(replicas, key=lambda replica: replica.port)
    allowed.call("CONFIG", "SET", "cluster-replica-no-failover", "no")
    for server in shard.servers:
        _, output = redis_lock(systemd, shard, server, "failover", "--before-stop", "--dry-run")
        assert f"{allowed} can take over" in output, output
    systemd.restart(primary)
    assert is_primary(allowed) == bool(systemd.hooked)


def all_at_once(shard, systemd):
    with systemd.restarting(*shard.servers):
        pass


def replicas_first_without_client_list(shard, systemd):
    reboots.deny(shard, "client|list")
    replicas_first(shard, systemd)


def replicas_first_with_old_hooks_on_the_replicas(shard, systemd):
    systemd.with_old_hook = shard.servers[1:]
    replicas_first(shard, systemd)


def replicas_first_with_old_hooks_on_the_primary(shard, systemd):
    systemd.with_old_hook = shard.servers[:1]
    replicas_first(shard, systemd)


def replicas_first_beside_an_exporter(shard, systemd):
    """The exporter's idle connections are not taken for those of a hook."""
    for stopping in reversed(shard.servers):
        with contextlib.ExitStack() as stack:
            for server in shard.servers:
                client = stack.enter_context(contextlib.closing(server.connect()))
                client.call(["INFO"])
                client.call(["CONFIG", "GET", "maxmemory"])
            systemd.restart(stopping)
    assert not systemd.has_logged("the whole shard is stopping")


def hook_on_the_primary_alone(shard, systemd):
    systemd.hooked = systemd.hooked[:1]
    replicas_first(shard, systemd)


def sentinel_stops_too(shard, systemd):
    """The Sentinel on the primary's host stops as soon as a failover has begun."""
    with systemd.restarting(shard.servers[0]):
        await_failover_or_stop(shard)
        shard.sentinels[0].crash()
    assert "+try-failover" not in shard.sentinels[0].log()
    shard.sentinels[0].start_again()


def successor_stops(shard, systemd):
    primary, successor, other = shard.servers
    other.call("CONFIG", "SET", "replica-priority", 200 if isinstance(shard, Sentinel) else 0)
    with systemd.restarting(primary):
        await_failover_or_stop(shard)
        with contextlib.suppress(ConnectionError):
            other.call("CONFIG", "SET", "replica-priority", 200)
        systemd.restart(successor)


def await_failover_or_stop(shard):
    def has_begun():
        logs = "".join(process.log() for process in shard.processes)
        return any(sign in logs for sign in ("+try-failover", "Manual failover", "SIGTERM"))

    wait_until("a failover or a stop begins", has_begun, interval=0.05)


def dead_link(shard, systemd):
    """The Sentinels' connections to a replica fall silent, while new ones work."""
    for stall in [shard.proxy.stall(b"PUBLISH") for _ in shard.sentinels]:
        stall.wait()
    systemd.restart(shard.servers[0])


def replica_is_away(shard, systemd):
    primary, *_, replica = shard.servers
    systemd.stop(replica)
    systemd.restart(primary)
    replica.start_again()


def freeze_replica(shard):
    primary, *_, replica = shard.servers
    replica.freeze()
    wait_until(
        "the primary no longer counts the replica",
        lambda: int(primary.info("replication")["min_slaves_good_slaves"]) < shard.replicas,
    )


def frozen_replica(shard, systemd):
    # Sentinel replaces the primary during its shutdown-timeout. With parallel-syncs 1, it may
    # then wait for the frozen replica first, which loses the lock by chance, hook or no hook.
    for sentinel in getattr(shard, "sentinels", []):
        sentinel.call("SENTINEL", "SET", "main", "parallel-syncs", shard.replicas)
    freeze_replica(shard)
    systemd.restart(shard.servers[0])
    assert systemd.has_logged("stop: a connected replica does not reply") == bool(systemd.hooked)


def frozen_replica_and_the_other_restarts(shard, systemd):
    freeze_replica(shard)
    systemd.restart(shard.servers[1])


def just_frozen_replica_and_the_other_restarts(shard, systemd):
    """The hook's wait costs a quiet time here, and avoids one in `slow_final_save`."""
    shard.servers[2].freeze()
    systemd.restart(shard.servers[1])


def slow_final_save(shard, systemd):
    """One replica restarts while the other is saving, and so looks frozen."""
    primary, other, saving = shard.servers
    for key in range(80):
        primary.call("SET", key, "")
    for replica in (other, saving):
        replica.call("CONFIG", "SET", "save", "3600 1", "rdb-key-save-delay", 100_000)
    with systemd.restarting(saving):
        wait_until("the replica saves", lambda: "final RDB" in saving.log())
        systemd.restart(other)


def bare_failover(shard, systemd):
    """The hook notices a promotion without the Sentinels, whose hello messages the pause blocks.

    This does not measure lost writes, which vary with timing even without the hook.
    """
    primary = shard.servers[0]

    def hook_is_listening():
        return primary.call("PUBSUB", "NUMSUB", "__sentinel__:hello")[1] > len(shard.sentinels)

    primary.call("CLIENT", "PAUSE", 60_000, "WRITE")
    with systemd.restarting(primary):
        if systemd.hooked:
            wait_until("the hook waits for a hello message", hook_is_listening)
        shard.sentinels[1].call("SENTINEL", "FAILOVER", "main")
    assert systemd.has_logged("another failover is replacing") == bool(systemd.hooked)
    assert not systemd.has_logged("cannot ask the Sentinels")


def whole_shard_in_reverse(shard, systemd, successor=1):
    """Follows the pages for stops in sequence. The last server runs alone until it is promoted."""
    first, second, last = shard.servers
    shard.servers[successor].call("CONFIG", "SET", "replica-priority", 1)
    for server in shard.servers:
        systemd.stop(server)
    last.start_again()
    reboots.await_promotion(last)
    second.start_again()
    first.start_again()


def whole_shard_with_the_successor_last(shard, systemd):
    whole_shard_in_reverse(shard, systemd, successor=2)


def unfinished_files(shard, systemd):
    primary, *replicas = shard.servers
    for replica in replicas:
        wait_until("the replica has a key", partial(replica.call, "DBSIZE"))
        replica.call("CONFIG", "SET", "appendonly", "no", "rdb-key-save-delay", 100_000_000)
        replica.call("CONFIG", "SET", "appendonly", "yes")
    with systemd.restarting(primary):
        if systemd.hooked:
            wait_until("the hook waits", lambda: systemd.has_logged("file is unfinished"))
            assert is_primary(primary)
        for replica in replicas:
            replica.call("CONFIG", "SET", "appendonly", "no", "rdb-key-save-delay", 0)
            replica.call("CONFIG", "SET", "appendonly", "yes")


def edited_file(shard, systemd):
    """An edit before the stop is undone on every server, and one after the stop stays."""
    primary, replica, _ = shard.servers
    for server in (primary, replica):
        server.add_line("slowlog-max-len 77")
    systemd.stop(primary)
    primary.add_line("acllog-max-len 77")
    primary.start_again()
    assert primary.call("CONFIG", "GET", "acllog-max-len")[1] == b"77"
    for server in (primary, replica):
        is_undone = "slowlog-max-len 77" not in (server.home / "server.conf").read_text()
        assert is_undone == bool(systemd.hooked)


# With the hook, these cost no long pause, no lock and no write.
CHEAP = [
    *((all_at_once, layout) for layout in (Sentinel, Cluster, SentinelOfFive)),
    *((replicas_first, layout) for layout in (Sentinel, Cluster, SentinelOfFive, ClusterOfFive)),
    *((primary_first, layout) for layout in (Sentinel, Cluster)),
    *((successor_stops, layout) for layout in (Sentinel, Cluster)),
    *((unfinished_files, layout) for layout in (Sentinel, Cluster)),
    (default_stops.rolling_restart, SentinelAtTheDefaults),
    (default_stops.rolling_restart, ClusterAtTheDefaults),
    (default_stops.restart_with_old_hooks_on_the_replica, SentinelAtTheDefaults),
    (sentinel_stops_too, Sentinel),
    (dead_link, SentinelWithProxy),
    (same_primary_twice, StockCluster),
    (barred_replicas, Cluster),
    (edited_file, Sentinel),
    (slow_final_save, Sentinel),
    (primary_restarts, SentinelOfTwo),
    (replicas_first_without_client_list, Sentinel),
    (replicas_first_beside_an_exporter, Sentinel),
    (replicas_first_with_old_hooks_on_the_replicas, Sentinel),
    (replicas_first_with_old_hooks_on_the_primary, Sentinel),
    (reboots.two_primaries_on_one_host, StockCluster),
    (reboots.slow_restarts_at_once, ClusterWithSnapshots),
    (reboots.slow_restarts_at_once, SentinelWithoutPersistence),
    (reboots.slow_restarts_at_once, ClusterWithoutPersistence),
    (reboots.slow_restarts_with_one_volatile_replica, Sentinel),
    (reboots.hooks_die_during_their_pause, Sentinel),
    (reboots.a_waiting_replica_ends_its_pause, Sentinel),
]
# With the hook, these cost a quiet time, but no write.
WHOLE_SHARD = [
    *((reboots.reboot, layout) for layout in (Sentinel, SentinelWithSnapshots, SentinelOfFive)),
    *((reboots.reboot, layout) for layout in (LaxCluster, LaxClusterWithSnapshots)),
    *((reboots.reboot_a_second_apart, layout) for layout in (Sentinel, LaxCluster)),
    (reboots.reboot, SentinelSavingAtStop),
    (reboots.reboot_with_a_volatile_spare, Sentinel),
    (reboots.reboot_without_client_list, Sentinel),
    (reboots.reboot_without_the_right_to_pause, Sentinel),
]
# The same, but the outage takes about a lease or more, so the lock may expire.
LONG_OUTAGE = [
    (reboots.reboot, SentinelOfTwo),
    (default_stops.reboot_and_the_replica_is_promoted, SentinelAtTheDefaults),
    (default_stops.reboot_just_after_the_handover, SentinelAtTheDefaults),
    *((reboots.reboot_and_the_first_is_promoted, layout) for layout in (Sentinel, LaxCluster)),
    (reboots.reboot_during_the_promotion, SentinelWithSnapshots),
    (reboots.reboot_with_old_hooks_on_the_primary, Sentinel),
    (reboots.reboot_with_old_hooks_on_the_replicas, Sentinel),
    (reboots.reboot_with_old_hooks_on_all_but_one_replica, Sentinel),
]
# In these the hook only has to do no harm.
COSTLY = [
    *((replica_is_away, layout) for layout in (Sentinel, Cluster, SentinelOfFive)),
    *((frozen_replica, layout) for layout in (Sentinel, Cluster, SentinelOfFive)),
    (frozen_replica_and_the_other_restarts, Sentinel),
    (just_frozen_replica_and_the_other_restarts, Sentinel),
    (bare_failover, Sentinel),
    (default_stops.primary_leaves_during_the_search, SentinelAtTheDefaults),
    (default_stops.replica_leaves_during_the_search, SentinelAtTheDefaults),
    (whole_shard_in_reverse, Sentinel),
    (whole_shard_with_the_successor_last, Sentinel),
    (hook_on_the_primary_alone, Sentinel),
    (primary_restarts, Plain),
]
# The gate's cases: a rolling restart at each level, and a reboot under Sentinel and of a cluster.
SAMPLE = [
    (replicas_first, Sentinel, "redis"),
    (default_stops.rolling_restart, SentinelAtTheDefaults, "redis"),
    (reboots.reboot, Sentinel, "redis"),
    (reboots.reboot, LaxClusterWithSnapshots, "valkey"),
]
QUICK = [
    (same_primary_twice, StockCluster, "redis"),
    *SAMPLE,
    (edited_file, Sentinel, "redis"),
    (sentinel_stops_too, Sentinel, "valkey"),
    (unfinished_files, Cluster, "valkey"),
    (barred_replicas, Cluster, "valkey"),
    (reboots.slow_restarts_at_once, SentinelWithoutPersistence, "redis"),
    (reboots.reboot_with_a_volatile_spare, Sentinel, "valkey"),
    (reboots.slow_restarts_at_once, ClusterWithSnapshots, "redis"),
    (reboots.two_primaries_on_one_host, StockCluster, "redis"),
]


def measure(options, case, has_hook, journal):
    event, layout, flavour = case
    # In CI, a busy machine must not look like a failure.
    times = {"timeout_s": 30, "sync_delay_s": 1} if options.quick else {"timeout_s": 5}
    with deployed(layout, flavour, **times) as shard:
        application = Application(shard)
        systemd = Systemd(options.program, options.old, shard, has_hook)
        try:
            event(shard, systemd)
            return application.cost(systemd.last_counted_write)
        finally:
            application.is_over.set()
            journal += systemd.journal


def describe(case):
    event, layout, flavour = case
    return f"{event.__name__} {layout.__name__} on {flavour}"


def run_case(options, case):
    """Returns its error, if any."""
    event, layout, _ = case
    results, journal, raised = [], [], None
    try:
        cost = measure(options, case, True, journal)
        results.append(f"with the hook: {cost}")
        if (event, layout) in CHEAP:
            assert not (cost.pause_s >= LONG_PAUSE_S or cost.lost_lock or cost.lost_writes)
        if (event, layout) in WHOLE_SHARD + LONG_OUTAGE:
            assert not cost.lost_writes
        if not options.quick:
            without = measure(options, case, False, journal)
            results.append(f"without: {without}")
            if (event, layout) not in LONG_OUTAGE:
                assert without.lost_lock or not cost.lost_lock
            assert cost.lost_writes <= without.lost_writes
    except Exception as error:
        raised = Raised.of(error)
        print(raised.output)
    title = f"{'FAILED' if raised else 'ok':7}{describe(case)}"
    details = journal if options.verbose or raised else []
    print(title, "; ".join(results), *details, sep="\n       ", flush=True)
    return raised


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="absolute path of redis-lock")
    parser.add_argument("--old", type=Path, help="absolute path of the last release's redis-lock")
    parser.add_argument("--quick", action="store_true", help="a few cases, only with the hook")
    parser.add_argument("--sample", action="store_true", help="four of the quick cases")
    parser.add_argument("--verbose", action="store_true", help="show what the hooks print")
    parser.add_argument("--on", nargs="*", help="run every case on these servers, or on `all`")
    parser.add_argument("-k", nargs="*", default=[""], help="run the cases with any of these words")
    options = parser.parse_args()
    options.quick |= options.sample
    listed = CHEAP + WHOLE_SHARD + LONG_OUTAGE + COSTLY
    if not options.old and not options.quick:
        print("skipping the cases with old hooks, which need --old")
        listed = [case for case in listed if "old_hooks" not in case[0].__name__]
    everything = [(*case, kind) for kind in ("redis", "valkey") for case in listed]
    chosen = SAMPLE if options.sample else QUICK if options.quick else everything
    names = ["" if name == "all" else name for name in options.on or []]
    servers = [server for name in names for server in flavours.installed(name)]
    cases = dict.fromkeys(
        (event, layout, flavour)
        for event, layout, kind in chosen
        for flavour in (servers if names else [flavours.newest(kind)])
        if any(word in f"{event.__name__} {layout.__name__}" for word in options.k)
    )
    run_cases(partial(run_case, options), list(cases), describe, 6)


if __name__ == "__main__":
    main()
