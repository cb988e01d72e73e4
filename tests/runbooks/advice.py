"""Does exactly what the doctor says to servers with Redis' defaults and data, and crashes one."""

import contextlib
import json
import re

from host_shell import HostShell
from support import DATA, deployed, has_data, is_plain, is_primary, redis_lock, store_data

from testkit import ReplyError, wait_until
from testkit.access import documented_rules
from testkit.deployments import Monitored, Quorum, Replicated, Sharded, Single

KEY = "{k}order"
LEASE_MS = 60000


def examine(options, deployment, server):
    status, output = redis_lock(options, deployment, server, "doctor", "--json")
    report = json.loads(output)
    assert status == (0 if report["healthy"] else 1), output
    return report


def follow(options, deployment, address):
    """Returns the last report: a healthy one that asks for nothing."""
    processes = {str(process): process for process in deployment.processes}
    report = {}

    def is_content():
        report.update(examine(options, deployment, address))
        has_acted = False
        for node in report["nodes"]:
            process, text = processes[node["node"]], " ".join(node["problems"] + node["warnings"])
            if "on a node of a quorum, sync every write" in text and isinstance(deployment, Quorum):
                shell = HostShell(options.program, process)
                shell.switch_file_on()
                shell.sync_every_write()
                has_acted = True
                continue
            for command in re.findall(r"Send ((?:CONFIG|SENTINEL) SET .*?)[.,](?: |$)", text):
                process.call(*command.split())
                has_acted = True
            for settings in re.findall(r"would undo these settings: (.*?)\. Put", text):
                for line in settings.split(", "):
                    process.add_line(line)
                has_acted = True
        return report["healthy"] and not has_acted

    try:
        wait_until("the doctor is content", is_content)
    except TimeoutError:
        print(json.dumps(report, indent=1))
        raise
    assert report["crash"]["two_holders"] is False, report
    assert {node["node"] for node in report["nodes"]} == set(processes), report
    return report


def reply(server, *command):
    try:
        return server.call(*command)
    except ReplyError as error:
        return str(error).split()[0]


def acquire(server, command="LOCK.ACQUIRE"):
    """Waits out the few quiet seconds after a stall of the machine."""
    wait_until(
        "alice has the lock",
        lambda: isinstance(reply(server, command, KEY, "alice", LEASE_MS), int | list),
    )


def one_server(options, flavour):
    with deployed(Single, flavour, is_protected=False) as deployment:
        (server,) = deployment.servers
        store_data(server)
        server.call("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "volatile-lru")
        assert examine(options, deployment, server)["crash"]["two_holders"]
        assert follow(options, deployment, server)["crash"]["no_grants_ms"] > LEASE_MS
        shell = HostShell(options.program, server)
        shell.switch_file_on()
        shell.sync_every_write()
        assert follow(options, deployment, server)["crash"]["no_grants_ms"] == 0
        acquire(server)
        server.crash()
        server.start_again()
        assert has_data(server)
        assert reply(server, "LOCK.ACQUIRE", KEY, "bob", LEASE_MS) is None


def crash_with_a_secret_grant(primary, replicas):
    for replica in replicas:
        wait_until("the replica has the data", lambda replica=replica: is_level(replica, primary))
        # It cannot come back with a password that the primary does not have.
        replica.call("CONFIG", "SET", "masterauth", "cut")
    wait_until("the primary grants", lambda: primary.info("lock")["lock_quiet_ms"] == "0")
    with contextlib.closing(primary.connect()) as client:
        grant = f"LOCK.ACQUIRE {KEY} alice {LEASE_MS}"
        client.send(["MULTI", grant, "CLIENT KILL TYPE replica", "EXEC"])
        *_, (token, _) = [client.read() for _ in range(4)]
        assert token > 0
    primary.crash()
    for replica in replicas:
        replica.call("CONFIG", "SET", "masterauth", "")


def is_level(replica, primary):
    offsets = [server.info("replication")["master_repl_offset"] for server in (replica, primary)]
    return offsets[0] == offsets[1]


def replace_primary(deployment, replicas):
    """Shortens the wait for the failover only now that the doctor has seen the defaults."""
    if is_plain(deployment):
        new, *others = replicas
        new.call("REPLICAOF", "NO", "ONE")
        for other in others:
            other.call("REPLICAOF", "127.0.0.1", new.port)
    elif isinstance(deployment, Monitored):
        for sentinel in deployment.sentinels:
            times = ("down-after-milliseconds", 3000, "failover-timeout", 10000)
            sentinel.call("SENTINEL", "SET", "main", *times)
    else:
        for voter in set(deployment.processes) - set(deployment.servers):
            voter.call("CONFIG", "SET", "cluster-node-timeout", 3000)

    def has_new_primary():
        with contextlib.suppress(ConnectionError):
            return any(map(is_primary, replicas))
        return False

    wait_until("a replica is promoted", has_new_primary)
    return next(filter(is_primary, replicas))


def with_replicas(options, flavour, layout):
    # Four replicas need another min-replicas-to-write than two.
    count = 4 if layout is Replicated else 2
    with deployed(layout, flavour, is_protected=False, replicas=count) as deployment:
        primary, *replicas = deployment.servers
        store_data(primary)
        assert examine(options, deployment, primary)["crash"]["two_holders"]
        # Any address will do, and a Sentinel's without the name of its primary.
        report = follow(options, deployment, deployment.processes[-1])
        assert examine(options, deployment, primary)["crash"] == report["crash"]
        for server in deployment.servers:
            assert int(server.call("CONFIG", "GET", "min-replicas-to-write")[1]) == count // 2

        crash_with_a_secret_grant(primary, replicas)
        new = replace_primary(deployment, replicas)

        def refuses_bob():
            with contextlib.suppress(ConnectionError):
                answer = reply(new, "LOCK.ACQUIRE", KEY, "bob", LEASE_MS)
                assert answer in ("QUIET", "NOREPLICAS", "CLUSTERDOWN"), answer
                return answer == "QUIET"
            return False

        quiet_ms = int(new.info("lock")["lock_quiet_ms"])
        assert LEASE_MS < quiet_ms <= report["crash"]["no_grants_ms"]
        wait_until("the new primary accepts writes", refuses_bob)
        assert new.call("EXISTS", KEY) == 0
        assert has_data(new)


def quorum(options, flavour):
    with deployed(Quorum, flavour, is_protected=False) as deployment:
        first, second, third = nodes = deployment.servers
        for node in nodes:
            store_data(node)
        assert (
            "append-only file is off" in examine(options, deployment, first)["crash"]["summary"][0]
        )
        third.call("CONFIG", "SET", "lock.quorum-max-ttl", 1000)
        assert follow(options, deployment, first)["crash"]["no_grants_ms"] == 0

        third.crash()
        report = examine(options, deployment, first)
        assert not report["healthy"]
        assert re.search("go on for now.*none may fail", report["crash"]["summary"][0]), report
        acquire(first, "LOCK.QACQUIRE")
        # If the first forgot its vote, it would make a majority with the third.
        second.crash()
        assert "Nothing is granted" in examine(options, deployment, first)["crash"]["summary"][0]
        first.crash()
        for node in (first, third):
            node.start_again()
            assert has_data(node)
        assert reply(first, "LOCK.QACQUIRE", KEY, "bob", LEASE_MS) in (None, "NOQUORUM")
        assert first.call("EXISTS", KEY) == 1


def denied_votes(options, flavour):
    """A user who is limited to the application's keys is no fault."""
    with deployed(Quorum, flavour) as deployment:
        first = deployment.servers[0]
        for node in deployment.servers:
            node.call("ACL", "SETUSER", "voter", "on", ">voter", *documented_rules("coordinator"))
        first.call("CONFIG", "SET", "quorum.user", "voter", "quorum.password", "voter")
        for rules, is_denied in (
            ("-lock.node", True),
            ("resetkeys", True),
            ("resetkeys %R~*", True),
            ("resetkeys ~{k}*", False),
            ("allkeys", False),
        ):
            for node in deployment.servers:
                node.call("ACL", "SETUSER", "voter", "resetkeys", *documented_rules("coordinator"))
                node.call("ACL", "SETUSER", "voter", *rules.split())
            if not is_denied:
                acquire(first, "LOCK.QACQUIRE")
            report = examine(options, deployment, first)
            assert report["healthy"], report
            warned = ["NOPERM" in "".join(node["warnings"]) for node in report["nodes"]]
            assert warned == [is_denied] * 3, (rules, report)


def differences(options, flavour):
    """Each server is fine by itself, so only a comparison finds these."""
    with deployed(Monitored, flavour) as deployment:
        primary, replica, _ = deployment.servers
        sentinel = deployment.sentinels[1]
        for process, command in [
            (replica, "CONFIG SET lock.max-ttl 10000"),
            (replica, "CONFIG SET min-replicas-max-lag 20"),
            (sentinel, "SENTINEL SET main down-after-milliseconds 20000"),
            (sentinel, "SENTINEL SET main down-after-milliseconds 4900"),
        ]:
            process.call(*command.split())
            report = examine(options, deployment, sentinel)
            assert report["crash"]["two_holders"], (command, report)
            follow(options, deployment, sentinel)
        for server in (primary, replica):
            assert server.call("CONFIG", "GET", "lock.max-ttl")[1] == b"60000"

        replica.call("ACL", "SETUSER", "default", "-lock.doctor")
        status, output = redis_lock(options, deployment, sentinel, "doctor")
        assert status == 0, output
        assert f"{replica}: WARNING: Cannot examine" in output, output
        assert "cannot be ruled out" in output, output


def lax_cluster(options, flavour):
    """The doctor warns of a cluster that would promote a stale replica."""
    with deployed(Sharded, flavour, lines=("cluster-replica-validity-factor 0",)) as cluster:
        report = examine(options, cluster, cluster.servers[0])
        for node in report["nodes"]:
            assert "validity-factor 0" in " ".join(node["warnings"]), node
            assert "validity-factor" not in " ".join(node["problems"]), node
            (command,) = re.findall(r"Send (CONFIG SET \S*validity.*?)\.", str(node["warnings"]))
            (server,) = (one for one in cluster.processes if str(one) == node["node"])
            server.call(*command.split())
        assert "validity-factor" not in str(examine(options, cluster, cluster.servers[0]))


def cluster_without_its_primary(_options, flavour):
    """A cluster promotes no restarted replica by itself. The page's command overrides that."""
    with deployed(Sharded, flavour, timeout_s=5) as cluster:
        primary, replica, other = cluster.servers
        store_data(primary)
        wait_until("the replica has the data", lambda: replica.call("DBSIZE") == len(DATA))
        for server in (replica, other):
            server.shut_down()
        primary.crash()
        replica.start_again()
        wait_until("the replica stands back", lambda: "longer than allowed" in replica.log())
        assert not is_primary(replica)
        replica.call("CLUSTER", "FAILOVER", "FORCE")
        wait_until("it serves", lambda: b"state:ok" in replica.call("CLUSTER", "INFO"))
        assert has_data(replica)
