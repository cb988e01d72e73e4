"""What --best-effort excuses, and what the tools still refuse at that level."""

import json

import script_guards
from set_up import apply, edit, file_of, restart, stock
from support import configure, deployed, redis_lock

from testkit import MODULE, runbook, temporary, wait_until
from testkit.deployments import Installed, Monitored, Quorum, Replicated, Sharded

FLAG = "--best-effort"
PAIR = {"replicas": 1, "is_protected": False}


def setup_weakens_no_strict_deployment(options, flavour):
    def assert_refused(server, reason, *arguments, status=1):
        before = file_of(server).read_bytes()
        output = configure(options, server, "setup", FLAG, "--yes", *arguments, status=status)
        assert reason in output, output
        assert file_of(server).read_bytes() == before

    with stock(flavour, "repl-diskless-sync-delay 0") as primary:
        assert_refused(primary, "--max-ttl", "--max-ttl", "30s", status=64)
        assert_refused(primary, "--stop-hook", "--stop-hook", status=64)
        apply(options, primary)
        assert_refused(primary, "configuration has lock.max-ttl", "--force")
        restart(primary)
        edit(primary, " max-ttl 60000", "")
        assert_refused(primary, f"{primary} has lock.max-ttl", "--force")
        line = f"replicaof 127.0.0.1 {primary.port}"
        with temporary(Installed, line, flavour=flavour, modules=()) as replica:
            replica.wait_until_synced()
            assert_refused(replica, f"{primary} has lock.max-ttl", "--force")
            primary.crash()
            assert_refused(replica, "PROBLEM: Cannot tell whether the primary")
    with deployed(Sharded, flavour, **PAIR) as cluster:
        other = cluster.processes[-1]
        other.call("CONFIG", "SET", "lock.max-ttl", 60000)
        assert_refused(cluster.servers[1], f"{other} has lock.max-ttl", "--force")


def setup_keeps_checks_and_own_settings(options, flavour):
    for lines in (['save ""'], ["maxmemory 1gb", "maxmemory-policy volatile-lru"]):
        with stock(flavour, *lines) as server:
            assert "PROBLEM" in configure(options, server, "setup", FLAG, "--yes", status=1)
    with stock(flavour, "maxmemory 1gb", "maxmemory-policy allkeys-lfu") as server:
        assert "held locks go last" in apply(options, server, FLAG)[1]
    with stock(flavour) as server:
        server.call("CONFIG", "SET", "min-replicas-to-write", 1)
        assert "Your min-replicas-to-write 1 stays" in apply(options, server, FLAG)[1]
        restart(server)
        assert server.call("CONFIG", "GET", "min-replicas-to-write")[1] == b"1"
    with stock(flavour, "lock.max-ttl 0", "tcp-keepalive 20", modules=[MODULE]) as server:
        assert configure(options, server, "setup", FLAG).endswith("Nothing to change.\n")
        assert FLAG in configure(options, server, "setup", status=1)


def examine(options, deployment, status, words, *flags):
    """A stall of the machine can look like clocks that differ, so this asks until it agrees."""
    outputs = []

    def agrees():
        outputs.append(redis_lock(options, deployment, deployment.servers[0], "doctor", *flags))
        return outputs[-1][0] == status and words in outputs[-1][1]

    try:
        wait_until(f"the doctor says: {words}", agrees, interval=0.5)
    except TimeoutError:
        print(*outputs[-1])
        raise
    return outputs[-1][1]


def doctor_excuses_only_the_strict_settings(options, flavour):
    with deployed(Replicated, flavour, **PAIR) as pair:
        primary, replica = pair.servers
        assert "stops all writes" in examine(options, pair, 1, f"doctor {FLAG}")
        report = json.loads(examine(options, pair, 0, "second holder", FLAG, "--json"))
        assert (report["healthy"], report["crash"]["two_holders"]) == (True, True)
        assert set(report["crash"]) == {"two_holders", "no_grants_ms", "summary"}

        replica.call("CONFIG", "SET", "maxmemory", "1gb")
        for server, name, value, status, words in (
            (replica, "replica-read-only", "no", 1, "This replica accepts writes"),
            (replica, "maxmemory-policy", "volatile-lru", 1, "can be evicted"),
            (replica, "maxmemory-policy", "allkeys-lru", 0, "held locks go last"),
            (primary, "tcp-keepalive", 0, 1, "dead clients"),
            (primary, "min-replicas-to-write", 2, 1, "NOREPLICAS"),
            (primary, "min-replicas-to-write", 1, 0, "can stop all writes"),
            (replica, "lock.max-ttl", 60000, 1, "judged strictly"),
        ):
            before = server.call("CONFIG", "GET", name)[1].decode()
            server.call("CONFIG", "SET", name, value)
            examine(options, pair, status, words, FLAG)
            server.call("CONFIG", "SET", name, before)

        edit(replica, "loadmodule", "#")
        restart(replica)
        replica.wait_until_synced()
        assert "module" in examine(options, pair, 1, "1 problem found", FLAG)
        primary.add_line("appendonly yes")
        examine(options, pair, 1, "The next start would lose data", FLAG)


def doctor_excuses_a_quick_sentinel(options, flavour):
    with deployed(Monitored, flavour, **PAIR) as pair:
        pair.sentinels[0].call("SENTINEL", "SET", "main", "down-after-milliseconds", 4000)
        examine(options, pair, 1, "down-after-milliseconds 5000")
        examine(options, pair, 0, "0 problems", FLAG)


def doctor_judges_a_quorum_strictly(options, flavour):
    with deployed(Quorum, flavour, is_protected=False) as quorum:
        output = examine(options, quorum, 1, "A quorum has no best-effort level", FLAG)
        assert "A crash loses recent locks" in output, output


def empty(options, cluster, emptied):
    """Moves a primary's only slot to the first shard, which that primary then joins."""
    primary = cluster.servers[0]
    text = runbook.command("cluster.md", "reshard", [emptied, primary])
    runbook.run(cluster, text, options.program)
    name = script_guards.node_id(primary)

    def lists_it(node):
        return f"{emptied}@" in str(node.call("CLUSTER", "REPLICAS", name))

    wait_until("the emptied primary is a replica", lambda: all(map(lists_it, cluster.processes)))


def remove(options, cluster, member, emptied):
    text = runbook.command("cluster.md", "remove-shard", [member, emptied])
    runbook.run(cluster, text, options.program)
    assert f"{emptied}@".encode() not in member.call("CLUSTER", "NODES")


class StockCluster(Sharded):
    is_protected = False
    lines = ("cluster-allow-replica-migration yes",)


def remove_shard_leaves_the_last_replica(options, flavour):
    with deployed(StockCluster, flavour, replicas=1) as cluster:
        emptied, member = cluster.processes[-2:]
        empty(options, cluster, emptied)
        words = ("change-cluster", "remove-shard", member, emptied, cluster.servers[1])
        script_guards.assert_refused(options, cluster, "a primary that you did not name", *words)
        remove(options, cluster, member, emptied)


def remove_shard_works_without_replicas(options, flavour):
    with deployed(StockCluster, flavour, replicas=0) as cluster:
        member, *others = cluster.processes
        for node in others:
            empty(options, cluster, node)
        for node in others:
            remove(options, cluster, member, node)
