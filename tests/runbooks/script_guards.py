"""What the scripts in packaging/scripts refuse, and where they give up."""

import re
import shutil
import subprocess

from host_shell import HostShell
from support import deployed, has_data, store_data
from upgrade import PATIENT

from testkit import runbook, temporary, wait_until
from testkit.cluster import node_id
from testkit.deployments import DURABLE, Installed, Quorum, Replicated, Sharded


def command_lines(*_):
    for name, *words, cause in [
        ("restart-shard", "127.0.0.1:1", "127.0.0.1:2", "--restart is missing"),
        ("restart-shard", "--restart", "true", "127.0.0.1:1", "127.0.0.1:1", "given twice"),
        ("restart-shard", "--timeout", "1m", "must be a positive number"),
        ("restart-quorum", "--restart", "true", "localhost", "not HOST:PORT"),
        ("restart-quorum", "--force", "127.0.0.1:1", "unknown option --force"),
        ("change-cluster", "reshard", "127.0.0.1:1", "127.0.0.1:2", "two nodes and a number"),
        ("repair", "own-files", "name a repair"),
    ]:
        script = runbook.SCRIPTS / name
        assert f"usage: {name}" in subprocess.check_output([script, "--help"], text=True)
        done = subprocess.run([script, *words], capture_output=True, text=True, check=False)
        assert (done.returncode, cause in done.stderr) == (64, True), done.stderr


def unfit_shard(options, flavour):
    with deployed(Replicated, flavour, is_secured=True, **PATIENT) as deployment:
        primary, first, second = deployment.servers
        restarted = []

        def fails(text, cause):
            output = runbook.run(deployment, text, options.program, 1, ssh=restarted.append)
            assert cause in output, output

        whole = runbook.restart_shard(deployment, "--timeout 2")
        fails(f"REDIS_LOCK_AUTH=wrong {whole}", "does not answer INFO")
        fails(runbook.shard_command([first, primary, second], [], True), "is not the primary")
        fails(runbook.shard_command([primary, first], [], True), "exactly 1 replicas")
        primary.call("ACL", "SETUSER", "maintainer", "-failover")
        fails(whole, "the failover would not work")
        primary.call("ACL", "SETUSER", "maintainer", "+failover")
        assert restarted == []

        # The reader's command succeeds, but restarts nothing.
        fails(whole, f"gave up after 2 seconds of waiting until {first} has restarted")
        assert (restarted, deployment.primary()) == ([first], primary)


def assert_refused(options, deployment, cause, *words):
    """Any restart would call `false`, and fail with another message."""
    text = " ".join(map(str, [runbook.SCRIPTS / words[0], "--timeout 5", *words[1:]]))
    output = runbook.run(deployment, text, options.program, 1)
    assert re.search(f"{cause}.*Nothing was changed", output), output


def wrong_nodes_of_a_cluster(options, flavour):
    def refused(cause, *words):
        assert_refused(options, cluster, cause, "change-cluster", *words)

    def change(*words):
        text = " ".join(map(str, [runbook.SCRIPTS / "change-cluster", *words]))
        runbook.run(cluster, text, options.program)

    def layout():
        """Each node's own line, without its times."""
        tables = (node.call("CLUSTER", "NODES").decode() for node in cluster.processes)
        lines = (re.search(".*myself.*", table)[0].split() for table in tables)
        return [words[:4] + words[8:] for words in lines]

    with deployed(Sharded, flavour, replicas=1) as cluster:
        primary, foreign, first, second = cluster.processes
        empty, replica, outsider = (cluster.start_node() for _ in range(3))
        before = layout()
        refused("is in a cluster already", "add-shard", primary, empty, foreign)
        refused("is in a cluster already", "add-shard", empty, primary)
        refused("same server", "add-shard", primary, empty, f"localhost:{empty.port}")
        assert layout() == before

        change("add-shard", primary, empty, replica)
        first.call("CLUSTER", "SETSLOT", 0, "MIGRATING", node_id(second))
        before = layout()
        refused("a primary that you did not name", "remove-shard", first, empty, replica, foreign)
        refused("a primary that you did not name", "remove-shard", first, foreign)
        refused("not in the cluster", "remove-shard", first, empty, replica, outsider)
        refused("not a primary", "reshard", primary, foreign, 1)
        refused("not in the cluster", "reshard", primary, outsider, 1)
        refused("not the owner", "finish-move", primary, second, 0)
        refused("already the owner", "finish-move", second, first, 0)
        refused("not on its way", "finish-move", first, primary, 0)
        refused("not on its way", "finish-move", primary, second, 5)
        assert layout() == before

        first.call("CLUSTER", "SETSLOT", 0, "STABLE")
        # The order of a shard's nodes does not matter, since a failover may have changed it.
        change("remove-shard", first, replica, empty)
        assert first.call("CLUSTER", "NODES").count(b"\n") == 4
        # A move that stopped after its first command.
        second.call("CLUSTER", "SETSLOT", 5, "IMPORTING", node_id(primary))
        change("finish-move", primary, second, 5)
        assert layout()[3][4:] == ["1", "5"]


def emptied_shard_that_joined_another(options, flavour):
    """By the server's default, a shard that loses its last slot follows the slot's new owner."""
    lines = ("cluster-allow-replica-migration yes",)
    with deployed(Sharded, flavour, replicas=1, lines=lines) as cluster:
        primary, own, emptied, member = cluster.processes
        emptied.call("LOCK.QUIET", "END")
        text = runbook.command("cluster.md", "reshard", [emptied, primary])
        runbook.run(cluster, text, options.program)
        wait_until(
            "the emptied primary is a replica",
            lambda: all(
                len(node.call("CLUSTER", "REPLICAS", node_id(primary))) == 2
                for node in cluster.processes
            ),
        )
        for wrong in ([own], [emptied, own]):
            words = ("change-cluster", "remove-shard", member, *wrong)
            assert_refused(options, cluster, "a primary that you did not name", *words)
        text = runbook.command("cluster.md", "remove-shard", [member, emptied])
        runbook.run(cluster, text, options.program)
        assert member.call("CLUSTER", "NODES").count(b"\n") == 3


def shard_with_a_stopped_replica(options, flavour):
    """The replica cannot be named, and the cluster has not yet marked it as failed."""
    with deployed(Sharded, flavour, replicas=1, timeout_s=600) as cluster:
        member = cluster.processes[-1]
        empty, replica = cluster.start_node(), cluster.start_node()
        for change, nodes in (("add-shard", [empty, replica]), ("remove-shard", [empty])):
            text = runbook.command("cluster.md", change, [member, *nodes])
            runbook.run(cluster, text, options.program)
            replica.stop()
        assert node_id(empty).encode() + b" 127" not in member.call("CLUSTER", "NODES")


def node_that_just_joined_and_replica_that_stays(options, flavour):
    """The source has not yet heard of a node that redis-cli has just added through another one."""
    with deployed(Sharded, flavour, replicas=1) as cluster:
        source, _, first, second = cluster.processes
        target = cluster.start_node(needs_replicas=False)
        target.call("LOCK.QUIET", "END")
        text = f"redis-cli --cluster add-node {target} {first} && {runbook.SCRIPTS}/change-cluster"
        runbook.run(cluster, f"{text} reshard {source} {target} 1", options.program)
        assert re.search(rb"myself.* 2\n", target.call("CLUSTER", "NODES"))

        empty, replica = cluster.start_node(), cluster.start_node()
        text = runbook.command("cluster.md", "add-shard", [second, empty, replica])
        runbook.run(cluster, text, options.program)
        text = runbook.command("cluster.md", "remove-shard", [second, empty])
        assert f"did not name {replica}" in runbook.run(cluster, text, options.program)
        assert node_id(empty).encode() + b" 127" not in second.call("CLUSTER", "NODES")


def quorum_behind_mapped_ports(options, flavour):
    """A coordinator's loopback address leads to an unrelated server on the operator's host."""
    with deployed(Quorum, flavour) as quorum, temporary(Installed, flavour=flavour) as unrelated:
        ports = {number: node.port for number, node in enumerate(quorum.servers, 1)}
        ports |= {node.port: unrelated.port for node in quorum.servers}
        cases = "".join(f"{outer}) port={inner} ;; " for outer, inner in ports.items())
        # The scripts begin with -e -h HOST -p PORT.
        client = unrelated.home / "redis-cli"
        client.write_text(
            f"#!/bin/bash\ncase $5 in {cases}esac\n"
            f'exec {shutil.which("redis-cli")} "${{@:1:4}}" "$port" "${{@:6}}"\n'
        )
        client.chmod(0o755)
        script = f"PATH={unrelated.home}:$PATH {runbook.SCRIPTS}/restart-quorum --restart false"
        text = f"{script} 127.0.0.1:1 127.0.0.1:2 127.0.0.1:3"
        output = runbook.run(quorum, text, options.program, 1)
        assert "the restart of 127.0.0.1:1 failed" in output, output


def wrong_servers_to_restart(options, flavour):
    with deployed(Replicated, flavour) as shard, deployed(Quorum, flavour) as quorum:
        primary, first, second = shard.servers
        script = ("restart-shard", "--restart false", primary, first)
        moved = "--move-clients false"
        assert_refused(options, shard, "same server", *script, f"localhost:{first.port}", moved)
        line = f"replicaof 127.0.0.1 {second.port}"
        with temporary(Installed, line, flavour=flavour) as chained:
            wait_until("it follows", lambda: "slave0" in second.info("replication"))
            chained.wait_until_synced()
            assert_refused(options, shard, "follows another replica", *script, chained, moved)
        line = f"sentinel monitor other 127.0.0.1 {quorum.servers[0].port} 1"
        with temporary(Installed, line, flavour=flavour, modules=[]) as sentinel:
            watched = f"--sentinel other --sentinels {sentinel}"
            assert_refused(options, shard, "another primary", *script, second, watched)

        one, two, three = quorum.servers
        script = ("restart-quorum", f"--restart false --coordinators {one}", one, two)
        assert_refused(options, quorum, "has 3 nodes, not 2", *script)
        assert_refused(options, quorum, "same server", *script, f"localhost:{two.port}")
        assert_refused(options, quorum, f"{three}, which you did not name", *script, primary)
        # Another address of the right node passes the checks.
        words = [runbook.SCRIPTS / script[0], *script[1:], f"localhost:{three.port}"]
        output = runbook.run(quorum, " ".join(map(str, words)), options.program, 1)
        assert f"the restart of {one} failed" in output, output


def files_or_service_of_another_server(options, flavour):
    with temporary(Installed, flavour=flavour) as server:
        shell = HostShell(options.program, server)
        before = shell.config.read_text(), server.call("CONFIG", "GET", "save")
        command = runbook.command("operations.md", "own-files", [])
        other_service = (
            "systemctl() { case $* in *MainPID*) echo 1 ;; *) echo /a.service ;; esac; }\n"
        )
        status, output = shell.run(other_service + command)
        assert (status, "does not run this server" in output) == (1, True), output

        (server.home / "orders.conf").write_text('dbfilename "dump-orders.rdb"\n')
        (server.home / "dump-orders.rdb").touch()
        status, output = shell.run(command)
        assert (status, "choose another NAME" in output) == (1, True), output
        assert (shell.config.read_text(), server.call("CONFIG", "GET", "save")) == before


def refused_proof(options, flavour):
    """The script moves the clients, and does not restart the old primary in the quiet time."""

    def restart(server):
        server.restart(deployment.module.parent)

    with deployed(Replicated, flavour, **PATIENT) as deployment:
        old, new, _ = deployment.servers
        old.call("CONFIG", "SET", "lock.max-ttl", 0)
        # Otherwise the checks would see that the old primary has no proof, and refuse the failover.
        old.call("ACL", "SETUSER", "default", "-config|get")
        store_data(old)
        before, moves = old.info("server")["run_id"], []
        text = runbook.restart_shard(deployment, "--timeout 10")
        hooks = {"ssh": restart, "update_dns": moves.append}
        output = runbook.run(deployment, text, options.program, 1, **hooks)
        assert f"until the quiet time of {new} is over" in output, output
        assert int(new.info("lock")["lock_quiet_ms"]) > 0
        assert (moves, old.info("server")["run_id"]) == ([new], before)
        assert has_data(new)


def repairs_out_of_order(options, flavour):
    with temporary(Installed, *DURABLE, flavour=flavour) as server:
        shell = HostShell(options.program, server)
        store_data(server)
        before = shell.config.read_text()
        status, output = shell.run(runbook.command("operations.md", "own-files", []))
        assert (status, "append-only-off" in output) == (1, True), output

        server.call("ACL", "SETUSER", "admin", "on", ">admin", "~*", "+@all")
        shell = HostShell(options.program, server, "admin")
        assert shell.run("redis-cli -e ACL SETUSER default off")[0] == 0
        status, output = shell.run(runbook.command("operations.md", "default-user", []))
        assert (status, "has no line for the default user" in output) == (1, True), output
        assert shell.config.read_text() == before


def repair_without_configuration_file(options, flavour):
    """The default user's line is in an aclfile, so no other file needs a change."""
    with temporary(Installed, flavour=flavour) as server:
        shell = HostShell(options.program, server, "admin")
        users = server.home / "users.acl"
        users.write_text("user default on nopass +@all\nuser admin on >admin +@all\n")
        server.options = ["--aclfile", users]
        shell.service("restart")
        shell.config.unlink()
        status, output = shell.run(runbook.command("operations.md", "append-only-off", []))
        assert (status, "Nothing was changed" in output) == (1, True), output

        assert shell.run("redis-cli -e ACL SETUSER default off")[0] == 0
        shell.follow("operations.md", "repair default-user")
        assert "off ~* &* +@all" in users.read_text()


def file_switched_off_by_hand(options, flavour):
    """The configuration still says `appendonly yes`, which would start the server empty."""
    with temporary(Installed, *DURABLE, flavour=flavour) as server:
        store_data(server)
        server.call("CONFIG", "SET", "appendonly", "no")
        HostShell(options.program, server).follow("operations.md", "repair own-files")
        assert has_data(server)
