"""Holds a restarted replica back, and checks that the operator's priority always returns."""

import contextlib
import json
import re
from concurrent.futures import ThreadPoolExecutor

from stops import Systemd
from support import configure, deployed, has_data, is_primary, redis_lock, store_data

from testkit import ReplyError, wait_until
from testkit.deployments import Monitored, Replicated

PRIORITY = 7
LIMIT_S = 600


class Pair(Replicated):
    replicas = 1


def priority(server):
    return int(server.call("CONFIG", "GET", "replica-priority")[1])


def is_held_back(server):
    return int(server.info("lock")["lock_held_back_ms"]) > 0


def file_of(server):
    return server.home / "server.conf"


def saved_priority(server):
    return int(re.findall(r"^replica-priority (\d+)", file_of(server).read_text(), re.M)[-1])


def note_of(server):
    return server.home / f"redis-lock-{server.port}.held-back"


def rewrites(server):
    return server.log().count("CONFIG REWRITE executed with success")


def refusal(server, *words):
    try:
        server.call(*words)
    except ReplyError as error:
        return str(error)
    raise AssertionError(f"{words} was accepted")


@contextlib.contextmanager
def pair_without_primary(flavour):
    """The primary is down, so the replica cannot sync after a restart."""
    with deployed(Pair, flavour) as pair:
        primary, replica = pair.servers
        primary.crash()
        yield primary, replica


def restart_held_back(replica):
    replica.call("LOCK.QUIET", "HOLDBACK", "ON")
    replica.shut_down()
    replica.add_line(f"replica-priority {PRIORITY}")
    replica.start_again()
    assert_held_back(replica)


def assert_held_back(replica):
    assert is_held_back(replica)
    assert replica.info("replication")["slave_priority"] == "0"


def assert_free(server, expected=PRIORITY):
    assert not is_held_back(server)
    assert priority(server) == expected
    wait_until("the note is gone", lambda: not note_of(server).exists())


def restart(server):
    server.crash()
    server.start_again()


def sync_or_promotion_ends_the_hold(options, flavour):
    with pair_without_primary(flavour) as (primary, replica):
        restart_held_back(replica)
        assert "This replica is held back" in replica.log()
        assert "would change replica-priority" not in configure(options, replica, "remove")
        replica.call("LOCK.QUIET", "HOLDBACK", "OFF")
        restart(replica)
        assert_held_back(replica)
        primary.start_again()
        # Sentinel would remember a priority of 0 beside a working link for ten seconds.
        seen = {}

        def is_linked():
            seen.update(replica.info("replication"))
            return seen["master_link_status"] == "up"

        wait_until("the replica has synced", is_linked, interval=0)
        assert seen["slave_priority"] == str(PRIORITY)
        assert_free(replica)
        primary.crash()
        restart_held_back(replica)
        replica.call("REPLICAOF", "NO", "ONE")
        assert_free(replica)
        assert rewrites(replica) == 0


def other_restarts_hold_nothing_back(_options, flavour):
    with pair_without_primary(flavour) as (primary, replica):
        restart(replica)
        assert_free(replica, 100)
        for state in ("ON", "OFF"):
            replica.call("LOCK.QUIET", "HOLDBACK", state)
        restart(replica)
        assert_free(replica, 100)

        assert "MAYBE" in refusal(replica, "LOCK.QUIET", "HOLDBACK", "MAYBE")
        assert "not a run_id" in refusal(replica, "LOCK.QUIET", "HOLDBACK", "ON", "RUNID", "7")
        assert not note_of(replica).exists()

        note_of(replica).mkdir()
        assert "cannot hold this server back" in refusal(replica, "LOCK.QUIET", "HOLDBACK", "ON")
        restart(replica)
        assert priority(replica) == 100
        note_of(replica).rmdir()

        replica.call("LOCK.QUIET", "HOLDBACK", "ON")
        replica.add_line("rename-command CONFIG hidden")
        restart(replica)
        assert not is_held_back(replica)
        assert replica.info("replication")["slave_priority"] == "100"
        assert replica.log().count("Sentinel can promote this server before it has synced") == 2

        primary.start_again()
        primary.call("LOCK.QUIET", "HOLDBACK", "ON")
        restart(primary)
        assert_free(primary, 100)


def the_operators_priority_stays(_options, flavour):
    with pair_without_primary(flavour) as (_, replica):
        for name, value in [("replica-priority", 0), ("slave-priority", 3)]:
            restart_held_back(replica)
            replica.call("CONFIG", "SET", "maxmemory-samples", 6)
            assert_held_back(replica)
            replica.call("CONFIG", "REWRITE")
            replica.call("CONFIG", "SET", name, value)
            assert_free(replica, value)
            replica.call("CONFIG", "REWRITE")
            restart(replica)
            assert_free(replica, value)

        restart_held_back(replica)
        replica.call("CONFIG", "REWRITE")
        replica.shut_down()
        replica.add_line("replica-priority 0")
        replica.start_again()
        assert_free(replica, 0)

        restart_held_back(replica)
        replica.call("CONFIG", "REWRITE")
        replica.add_line("replica-priority 0")
        replica.call("REPLICAOF", "NO", "ONE")
        assert_free(replica)
        assert saved_priority(replica) == 0


def a_rewrite_does_not_save_the_zero(_options, flavour):
    with pair_without_primary(flavour) as (primary, replica):
        restart_held_back(replica)
        # Sentinel's transaction, but with the commands far apart.
        with contextlib.closing(replica.connect()) as sentinel:
            sentinel.call(["MULTI"])
            sentinel.call(["SLAVEOF", "localhost", str(primary.port)])
            sentinel.call(["CONFIG", "REWRITE"])
            assert_held_back(replica)
            assert rewrites(replica) == 0
            sentinel.call(["EXEC"])
        assert_held_back(replica)
        assert saved_priority(replica) == PRIORITY
        assert rewrites(replica) == 2
        assert "lock.max-ttl 60000" in file_of(replica).read_text()
        restart(replica)
        assert_held_back(replica)
        replica.call("REPLICAOF", "NO", "ONE")
        assert_free(replica)


def kill_between_the_rewrites(replica):
    """Leaves the files as they are after somebody's rewrite, and before the module's own."""
    restart_held_back(replica)
    # DEBUG SLEEP keeps the server from reaching the module's correction.
    with contextlib.closing(replica.connect()) as client:
        client.socket.sendall(b"CONFIG REWRITE\r\nDEBUG SLEEP 100\r\n")
        wait_until("the 0 is saved", lambda: saved_priority(replica) == 0)
        replica.crash()


def a_kill_does_not_keep_the_zero(options, flavour):
    with pair_without_primary(flavour) as (_, replica):
        replica.add_line("enable-debug-command yes")
        kill_between_the_rewrites(replica)
        replica.start_again()
        assert_held_back(replica)
        wait_until("the file is corrected", lambda: saved_priority(replica) == PRIORITY)

        kill_between_the_rewrites(replica)
        configure(options, replica, "remove", "--yes")
        replica.start_again()
        assert "lock_grants" not in replica.info("lock")
        assert priority(replica) == PRIORITY


def sentinel_promotes_no_stale_replica(options, flavour):
    """One replica leaves with the hook. The other servers then crash, and never return."""
    with deployed(Monitored, flavour, timeout_s=30) as shard:
        primary, stale, other = shard.servers
        store_data(primary)
        wait_until("the replica has the data", lambda: has_data(stale))
        for server in shard.servers:
            server.call("CONFIG", "SET", "save", "3600 1")
        Systemd(options.program, None, shard, has_hook=True).stop(stale)
        other.crash()
        primary.crash()
        stale.start_again()
        assert_held_back(stale)
        sentinel = shard.sentinels[0]

        def sentinel_sees(wanted):
            replicas = sentinel.call("SENTINEL", "REPLICAS", "main")
            all_ = [dict(zip(one[::2], one[1::2], strict=True)) for one in replicas]
            (seen,) = (one for one in all_ if int(one[b"port"]) == stale.port)
            return int(seen[b"slave-priority"]) == wanted and seen[b"flags"] == b"slave"

        wait_until("Sentinel sees the priority 0", lambda: sentinel_sees(0), interval=0.1)
        assert "NOGOODSLAVE" in refusal(sentinel, "SENTINEL", "FAILOVER", "main")

        _, output = redis_lock(options, shard, stale, "doctor", "--json")
        (report,) = (node for node in json.loads(output)["nodes"] if node["node"] == str(stale))
        (command,) = re.findall(
            r"held back.* send (CONFIG SET .*?)\.", " ".join(report["warnings"])
        )
        stale.call(*command.split())
        wait_until("Sentinel sees the real priority", lambda: sentinel_sees(100), interval=0.1)

        def is_promoted():
            with contextlib.suppress(ReplyError):
                sentinel.call("SENTINEL", "FAILOVER", "main")
            # Sentinel closes the connections of the server that it promotes.
            with contextlib.suppress(ConnectionError):
                return is_primary(stale)
            return False

        wait_until("the replica is the primary", is_promoted, interval=0.2)
        assert has_data(stale)


def the_last_replica_is_held_back_only_if_the_other_is(options, flavour):
    """After the other replica's crash, holding this one back would leave only staler data."""
    with deployed(Monitored, flavour, timeout_s=30) as shard:
        _, last, other = shard.servers

        def will_be_held_back():
            systemd = Systemd(options.program, None, shard, has_hook=True)
            with ThreadPoolExecutor(1) as threads:
                hook = threads.submit(systemd.run_hook, last)
                wait_until("the hook waits", lambda: systemd.has_logged("too few other replicas"))
                systemd.kill_hooks()
                hook.result()
            return note_of(last).exists()

        def is_known(sentinel):
            replicas = str(sentinel.call("SENTINEL", "REPLICAS", "main"))
            return other.info("server")["run_id"] in replicas

        other.crash()
        assert not will_be_held_back()
        other.start_again()
        shard.wait_for_replicas()
        wait_until("a Sentinel knows it", lambda: any(map(is_known, shard.sentinels)), interval=0.2)
        Systemd(options.program, None, shard, has_hook=True).stop(other)
        assert will_be_held_back()


def the_hold_has_a_limit(flavour):
    """Takes ten minutes. Meanwhile, the request of a server that does not stop expires."""
    with pair_without_primary(flavour) as (_, replica), deployed(Pair, flavour) as running:
        running.servers[1].call("LOCK.QUIET", "HOLDBACK", "ON")
        note = note_of(running.servers[1])
        assert note.exists()
        restart_held_back(replica)
        replica.call("CONFIG", "REWRITE")
        wait_until("the hold ends", lambda: not is_held_back(replica), LIMIT_S + 60, interval=1)
        assert int(replica.info("server")["uptime_in_seconds"]) >= LIMIT_S - 1
        assert_free(replica)
        assert saved_priority(replica) == PRIORITY
        assert not note.exists()
