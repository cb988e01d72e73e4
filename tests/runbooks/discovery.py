"""What the doctor and `redis-lock failover` find in a cluster, from any of its addresses."""

import json
import re

from support import deployed, is_primary, redis_lock

from testkit import wait_until
from testkit.deployments import Sharded


def follows(replica, primary):
    fields = replica.info("replication")
    return (fields.get("master_port"), fields.get("master_link_status")) == (
        str(primary.port),
        "up",
    )


def lists_as_primary(node, name):
    return re.search(rb"^%b \S+ (myself,)?master" % name, node.call("CLUSTER", "NODES"), re.M)


def lead_astray(shard):
    """A replica misses a failover, and hears of it from the old primary alone."""
    old, new, stray, _ = shard.servers
    stray.shut_down()
    new.call("CLUSTER", "FAILOVER")
    wait_until("the failover", lambda: is_primary(new) and not is_primary(old))
    name = new.call("CLUSTER", "MYID")
    others = [node for node in shard.processes if node not in (old, stray)]
    # Before Redis 8.12, a stale message can leave a node with the two as each other's replica,
    # until the new primary next speaks. The stray's first ping would then make it loop for ever.
    wait_until("no cycle", lambda: all(lists_as_primary(node, name) for node in (old, *others)))
    for node in others:
        node.freeze()
    stray.start_again()
    wait_until("the news", lambda: stray.call("CLUSTER", "NODES").count(name) >= 2)
    for node in others:
        node.thaw()
    wait_until("the links", lambda: follows(stray, old) and follows(old, new))
    wait_until("no quiet time", lambda: new.info("lock")["lock_quiet_ms"] == "0")


def advice_on(options, shard, stray, address):
    status, output = redis_lock(options, shard, address, "doctor")
    advice = re.search(rf"{stray}: This replica follows another .* Send (.*)\.", output)
    assert status == 1, output
    assert advice, output
    return advice[1]


def fail_over_past(options, shard):
    """Stops the replica that the stray follows, and fails over to the last one.

    A stray that hears of the failover from that replica first finds back by itself, which would
    leave the command nothing to do.
    """
    followed, primary, _, heir = shard.servers
    followed.shut_down()
    status, output = redis_lock(options, shard, primary, "failover", "--to", str(heir))
    assert status == 0, output
    return output


def stray_replica(options, flavour, lines=()):
    with deployed(Sharded, flavour, is_secured=True, replicas=3, lines=lines) as shard:
        lead_astray(shard)
        *_, stray, heir = shard.servers
        assert len({advice_on(options, shard, stray, node) for node in shard.processes}) == 1
        output = fail_over_past(options, shard)
        assert f"{stray} follows {heir}" in output, output
        wait_until("the replica follows", lambda: follows(stray, heir))


def stray_replica_behind_nat(options, flavour):
    """No replica listens where `INFO replication` shows it."""
    stray_replica(options, flavour, ("replica-announce-ip 127.0.0.9",))


def stray_behind_running_replica(options, flavour):
    """It ends up with the new primary, whether it finds back by itself or the command sends it."""
    with deployed(Sharded, flavour, is_secured=True, replicas=3) as shard:
        lead_astray(shard)
        _, primary, stray, heir = shard.servers
        status, output = redis_lock(options, shard, primary, "failover", "--to", str(heir))
        assert status == 0, output
        wait_until("the replica follows", lambda: follows(stray, heir))


def stray_replica_without_rights(options, flavour):
    with deployed(Sharded, flavour, is_secured=True, replicas=3) as shard:
        lead_astray(shard)
        followed, _, stray, heir = shard.servers
        for node in shard.servers:
            node.call("ACL", "SETUSER", "maintainer", "-cluster|replicate")
        output = fail_over_past(options, shard)
        assert f"WARNING: {stray} does not follow {heir}" in output, output
        followed.start_again()
        wait_until("the link", lambda: stray.info("replication")["master_link_status"] == "up")
        stray.call(*advice_on(options, shard, stray, shard.processes[-1]).split())
        wait_until("the replica follows", lambda: follows(stray, heir))


def stray_replica_without_list_of_shards(options, flavour):
    """The command then finds the stray through the replica that it follows."""
    with deployed(Sharded, flavour, is_secured=True, replicas=3) as shard:
        lead_astray(shard)
        _, primary, stray, heir = shard.servers
        for node in shard.servers:
            node.call("ACL", "SETUSER", "maintainer", "-cluster|shards", "-cluster|replicate")
        status, output = redis_lock(options, shard, primary, "failover", "--to", str(heir))
        assert status == 0, output
        assert f"WARNING: {stray} follows another replica" in output, output
        assert "WARNING: cannot check for replicas that are down" in output, output
        has_found_back = stray.info("replication")["master_port"] == str(heir.port)
        assert has_found_back or f"WARNING: {stray} does not follow {heir}" in output, output


def cluster_forecasts(options, flavour):
    with deployed(Sharded, flavour, is_secured=True, timeout_s=5) as shard:
        primary, *replicas = shard.servers

        def forecast():
            """The same from every address."""
            running = [node for node in shard.processes if node.process.poll() is None]
            outputs = [redis_lock(options, shard, node, "doctor", "--json")[1] for node in running]
            summaries = [json.loads(output)["crash"]["summary"] for output in outputs]
            (line,) = {line for summary in summaries for line in summary if f"{primary} " in line}
            return line

        assert "until the cluster has promoted" in forecast()
        for replica in replicas:
            replica.call("CONFIG", "SET", "cluster-replica-no-failover", "yes")
        assert "none would take over" in forecast()
        replicas[0].call("CONFIG", "SET", "cluster-replica-no-failover", "no")
        assert "until the cluster has promoted" in forecast()

        replicas[1].crash()
        wait_until("it is missed", lambda: primary.info("replication")["connected_slaves"] == "1")
        assert "lacks the replicas to write" in forecast()
        for node in (primary, replicas[0]):
            status, output = redis_lock(options, shard, node, "failover", "--dry-run")
            assert status == 0, output
            assert f"WARNING: the replica {replicas[1]} cannot be reached" in output, output
