"""Follows docs/operate/cluster.md beside held locks, and tries the commands on open slots."""

import contextlib
import json
import os
import re
import shlex
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import SkipTest

from load import Load, connect
from support import DATA, deployed, has_data, is_primary, redis_lock, store_data

from testkit import ReplyError, runbook, wait_until
from testkit.cluster import node_id
from testkit.deployments import PASSWORD, Sharded

# That of the hash tag {k}, and of the page's example.
# A reshard begins with a primary's lowest slot.
SLOT = 7629

ADMIN_PASSWORD = 'it\'s "a" \\pass $word é'
ODD_KEYS = ["{k} two words", "{k}\"quoted\" 'twice'", "{k}line\nbreak\\n\0é", "{k}*$(false)"]


def open_slot(source, target, keys):
    target.call("CLUSTER", "SETSLOT", SLOT, "IMPORTING", node_id(source))
    source.call("CLUSTER", "SETSLOT", SLOT, "MIGRATING", node_id(target))
    migrate(source, target, keys)


def migrate(source, target, keys):
    login = ["AUTH", source.password] if source.password else []
    source.call("MIGRATE", "127.0.0.1", target.port, "", 0, 60000, *login, "KEYS", *keys)


def call_in(server, database, command):
    with contextlib.closing(server.connect()) as client:
        client.call(f"SELECT {database}")
        return client.call(command)


def examine(options, cluster):
    """The doctor's exit status, its problems and warnings about slots, and its forecast."""
    status, output = redis_lock(options, cluster, cluster.servers[0], "doctor", "--json")
    report = json.loads(output)
    problems, warnings = (
        [line for node in report["nodes"] for line in node[kind] if line.startswith("The slot ")]
        for kind in ("problems", "warnings")
    )
    return status, problems, warnings, report["crash"]["two_holders"]


def await_approval(options, cluster):
    wait_until("a clean bill", lambda: examine(options, cluster) == (0, [], [], False))


def all_list_as_one_shard(cluster, *members):
    """Whether each node's CLUSTER SHARDS has an entry with all of `members`."""
    ids = [node_id(member) for member in members]
    return all(
        any(all(name in str(shard) for name in ids) for shard in node.call("CLUSTER", "SHARDS"))
        for node in cluster.processes
    )


def fail_over_with_open_slot(options, cluster, primary, replica):
    """Returns the primary afterwards. Only Valkey's replicas know of an open slot."""
    knows = "valkey" in cluster.flavour
    if knows:
        # A node that has a stale shard id for the new replica would take the failover for a move
        # to another shard, and stop importing the slot.
        wait_until("the shard ids agree", lambda: all_list_as_one_shard(cluster, primary, replica))
    status, (problem,), _, two_holders = examine(options, cluster)
    assert (status, two_holders) == (1, not knows), problem
    for flags in (["--dry-run"], ["--accept-quiet-time"]):
        status, output = redis_lock(options, cluster, primary, "failover", *flags)
        assert status == int(not knows), output
        assert knows or f"has slot {SLOT} open" in output and "Finish the move" in output, output
    assert (is_primary(primary), is_primary(replica)) == (not knows, knows)
    return replica if knows else primary


def change_a_cluster(options, flavour):
    def follow(change, *nodes, count=None):
        text = runbook.command("cluster.md", change, nodes).replace(" 1000\n", f" {count}\n")
        login = f"export REDIS_LOCK_USER=admin REDIS_LOCK_AUTH={shlex.quote(ADMIN_PASSWORD)}\n"
        runbook.run(cluster, login + text, options.program)

    has_databases = flavour.startswith("valkey") and not flavour.startswith("valkey-8")
    lines = ("cluster-databases 2",) * has_databases
    with (
        deployed(Sharded, flavour, is_secured=True, first_slot=SLOT, lines=lines) as cluster,
        contextlib.closing(Load(connect(cluster, None), holders=150)) as load,
    ):
        first = cluster.primary()
        store_data(first)
        first.call("MSET", *(word for key in ODD_KEYS for word in (key, "odd")))
        added = [cluster.start_node() for _ in range(2)]
        for node in cluster.processes:
            node.call("ACL", "SETUSER", "admin", "on", f">{ADMIN_PASSWORD}", "~*", "&*", "+@all")
            # The other two primaries started with a quiet time.
            if node not in added and is_primary(node):
                node.call("LOCK.QUIET", "END")
        second, replica = added

        follow("add-shard", first, second, replica)
        assert second.call("CONFIG", "GET", "min-replicas-to-write")[1] == b"1"
        follow("reshard", first, second, count=2)
        load.check(second)

        assert call_in(second, int(has_databases), "SET {k}elsewhere 1") == b"OK"
        open_slot(second, first, list(load.held)[:10])
        second = fail_over_with_open_slot(options, cluster, second, replica)
        (replica,) = set(added) - {second}
        for key in list(load.held)[:20]:
            assert load.client.execute_command("LOCK.ACQUIRE", key, "another", 1000) is None, key
        follow("finish-move", second, first)
        load.check(first)

        follow("reshard", second, first, count=1)
        follow("remove-shard", first, second, replica)
        for node in added:
            node.stop()
        await_approval(options, cluster)
        assert first.call("CLUSTER", "NODES").count(b"\n") == len(cluster.processes) - len(added)
        assert has_data(first)
        assert call_in(first, int(has_databases), "GET {k}elsewhere") == b"1"
        assert first.call("MGET", *ODD_KEYS) == [b"odd"] * len(ODD_KEYS)
        load.finish(first)


def follow_advice(cluster, advice):
    nodes = {str(node): node for node in cluster.processes}
    opening, _, closing = advice.partition("There, MIGRATE")
    for command, name in re.findall(r"(CLUSTER SETSLOT .*?) to ([\d.]+:\d+)", opening):
        source = nodes[name]
        source.call(*command.split())
    if closing:
        listing, name = re.search(r"that (.*?) lists to (\S+),", closing).groups()
        while keys := source.call(*listing.split()):
            migrate(source, nodes[name], [key.decode() for key in keys])
        command, *names = re.search(r"Then send (.*?) to (\S+), and to (\S+)\.", closing).groups()
        for name in names:
            nodes[name].call(*command.split())


def open_slots(options, flavour):
    """The doctor objects only to a move that has stopped, and its advice finishes that."""
    # Clients are sent to IP addresses all the same, and so the advice has to name those.
    lines = ("cluster-announce-hostname unused.invalid",)
    with deployed(Sharded, flavour, is_secured=True, first_slot=SLOT, lines=lines) as cluster:
        source, target = cluster.primary(), cluster.processes[-1]
        for node in cluster.processes[-2:]:
            node.call("LOCK.QUIET", "END")
        store_data(source)
        ballast = [f"{{k}}ballast:{number}" for number in range(1500)]
        source.call("MSET", *(word for key in ballast for word in (key, 1)))
        open_slot(source, target, list(DATA)[:10])

        with ThreadPoolExecutor(1) as background:
            examination = background.submit(examine, options, cluster)
            while not examination.done():
                migrate(source, target, [ballast.pop()])
                time.sleep(0.1)
        _, problems, warnings, _ = examination.result()
        assert (len(problems), len(warnings)) == (0, 1), (problems, warnings)

        status, (problem,), _, _ = examine(options, cluster)
        assert status == 1
        follow_advice(cluster, problem)
        assert has_data(target)
        await_approval(options, cluster)

        # A move that stopped after its first command, on the node that is to get the slot.
        source.call("CLUSTER", "SETSLOT", SLOT, "IMPORTING", node_id(target))
        status, output = redis_lock(options, cluster, source, "failover", "--dry-run")
        assert status == int("valkey" not in flavour), output
        follow_advice(cluster, output if status else examine(options, cluster)[1][0])
        assert has_data(source)
        await_approval(options, cluster)

        with resharding(source, target):
            assert examine(options, cluster)[1] == []


def slot_open_on_replica(options, flavour):
    """Only Valkey replicates CLUSTER SETSLOT, and does so before the primary applies it."""
    if "valkey" not in flavour:
        raise SkipTest("Valkey")
    with deployed(Sharded, flavour, is_secured=True, first_slot=SLOT + 1, replicas=1) as cluster:
        (target, replica), source = cluster.servers, cluster.processes[-1]
        for node in cluster.processes[-2:]:
            node.call("LOCK.QUIET", "END")
        store_data(source)
        importing = ("CLUSTER", "SETSLOT", SLOT, "IMPORTING", node_id(source))

        def is_open(node):
            return f"[{SLOT}-".encode() in node.call("CLUSTER", "NODES")

        # This replica has not yet received the command that closes the slot.
        target.call(*importing)
        target.call("CONFIG", "SET", "min-replicas-to-write", 0)
        target.call("ACL", "SETUSER", "replica", "off")
        target.call("CLIENT", "KILL", "TYPE", "replica")
        target.call("CLUSTER", "SETSLOT", SLOT, "STABLE")
        assert (is_open(target), is_open(replica)) == (False, True)
        assert examine(options, cluster)[1] == []
        target.call("ACL", "SETUSER", "replica", "on")
        cluster.wait_for_replicas()
        target.call("CONFIG", "SET", "min-replicas-to-write", 1)

        replica.freeze()
        with contextlib.suppress(ReplyError):
            target.call(*importing, "TIMEOUT", 100)
        replica.thaw()
        wait_until("the replica has opened the slot", lambda: is_open(replica))
        assert not is_open(target)
        status, (problem,), _, _ = examine(options, cluster)
        assert status == 1
        follow_advice(cluster, problem)
        assert has_data(target)
        assert examine(options, cluster)[1] == []


@contextlib.contextmanager
def resharding(source, target):
    """Moves thousands of slots, each of which is open for a moment."""
    ids = ["--cluster-from", node_id(source), "--cluster-to", node_id(target)]
    command = ["redis-cli", "--cluster", "reshard", str(source), *ids, "--cluster-slots", "8000"]
    login = {**os.environ, "REDISCLI_AUTH": PASSWORD}
    with subprocess.Popen(
        [*command, "--cluster-yes"], env=login, stdout=subprocess.DEVNULL
    ) as tool:
        try:
            wait_until("the first slot has moved", lambda: source.call("DBSIZE") == 0)
            yield
        finally:
            tool.kill()
