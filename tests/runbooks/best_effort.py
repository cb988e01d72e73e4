"""Follows docs/operate/best-effort.md under writes, on servers with data and passwords."""

import contextlib
import json
import re
import shutil
import time
from functools import partial

from first_installation import PASSWORD, QUOTED, AsFound, Reader, counting, move_user, restart
from support import deployed, has_data, is_plain, is_primary, redis_lock, store_data
from upgrade import CURRENT

from testkit import MODULE, ReplyError, guide, runbook, wait_until
from testkit.deployments import Monitored, Replicated, Sharded, Single

PAGE = "best-effort.md"
BLOCKS = re.findall(r"^```\w+\n(.*?)^```", guide.text(PAGE), re.M | re.S)
STRICT_WORDS = re.compile("quiet.time|refuses (ALL )?writes|min-replicas|advise against|No lock g")
LOCK = "{k}lock:report"
HOUR_MS = 3_600_000
# A cluster does not replace one primary twice within twice this time.
NODE_TIMEOUT_S = 15


class OneServer(AsFound, Single):
    pass


class PlainPair(AsFound, Replicated):
    replicas = 1


class WatchedPair(AsFound, Monitored):
    replicas = 1


class ClusterOfSix(AsFound, Sharded):
    replicas = 1

    def _set_up(self):
        super()._set_up()
        self.shards = [self.servers, *([primary] for primary in self.processes[2:])]
        for shard in self.shards[1:]:
            shard.append(self.start_node())
            self.join(shard)

    def join(self, shard):
        """Makes the shard's last node a replica of its first."""
        name = shard[0].call("CLUSTER", "MYID")
        give_masterauth(shard[-1])
        for other in self.processes[:-1]:
            shard[-1].call("CLUSTER", "MEET", "127.0.0.1", other.port)
        self._wait_until_all_list(name, times=len(shard) - 1)
        shard[-1].call("CLUSTER", "REPLICATE", name.decode())
        self._wait_until_all_list(name, times=len(shard))
        shard[-1].wait_until_synced()


def give_masterauth(server):
    server.call("CONFIG", "SET", "masterauth", PASSWORD)
    server.add_line(f"masterauth {QUOTED}")


class Operator:
    """Types the pages' blocks in the root shell of a server's host."""

    def __init__(self, options, deployment):
        self.options, self.deployment = options, deployment
        self.reader = Reader(options, deployment)
        self.shards = getattr(deployment, "shards", [deployment.servers])
        self.is_supervised = isinstance(deployment, Monitored | Sharded)
        self.module = deployment.home / MODULE.name

    def install(self, module):
        self.module.unlink(missing_ok=True)
        shutil.copy(module, self.module)

    def follow(self, server, words, page=PAGE, status=0):
        block = guide.block(page, words)
        runbook.followed.add(block)
        output = ""
        for line in block.replace(" && ", "\n").splitlines(True):
            if "systemctl restart" in line:
                restart(server)
            elif "systemctl stop" in line:
                server.process.terminate()
                server.process.wait(120)
            elif "systemctl start" in line:
                server.start_again()
            else:
                text = line.replace(" setup", f" setup --module {self.module}")
                text = text.replace(" remove", f" remove {server.home}/server.conf")
                output += self.reader.type(server, text, status)
        return output

    def in_turn(self, shard, change, fail_over):
        """Changes the replicas, and then the primary, which it returns."""
        (old,) = filter(is_primary, shard)
        for server in sorted(shard, key=lambda server: server is old):
            if server is old and self.is_supervised:
                self.await_cluster_bus()
                fail_over(old)
            change(server)
            for replica in shard:
                if not is_primary(replica):
                    replica.wait_until_synced()
        return old

    def await_cluster_bus(self):
        """A primary drops its vote for a restarted replica until it has reconnected to it."""
        if isinstance(self.deployment, Sharded):
            nodes = [node for shard in self.shards for node in shard]
            wait_until(
                "all nodes are connected",
                lambda: all(b"disconnected" not in node.call("CLUSTER", "NODES") for node in nodes),
            )

    def hand_back(self, old, options=""):
        """The page says to repeat a failover that has timed out."""
        if not isinstance(self.deployment, Sharded):
            return
        text = guide.block("upgrade.md", "failover --to").replace("6379", f"{old.port} {options}")
        try:
            self.reader.type(old, text)
        except RuntimeError as error:
            if "timed out" not in str(error):
                raise
            self.outwait_votes()
            self.reader.type(old, text)
        assert is_primary(old)

    def outwait_votes(self):
        """No command shows when a cluster would vote again, so this has to wait for a time."""
        if isinstance(self.deployment, Sharded):
            time.sleep(4 * NODE_TIMEOUT_S)

    def await_doctor(self, *flags):
        server = self.deployment.servers[0]
        doctor = partial(redis_lock, self.options, self.deployment, server, "doctor", *flags)
        # After a timeout, the page's command below shows the problems.
        with contextlib.suppress(TimeoutError):
            wait_until("the doctor is content", lambda: doctor()[0] == 0, interval=0.5)
        return self.follow(server, " ".join(["doctor", *flags]) + "\n")

    def set_up(self):
        (argument,) = re.findall("best-effort level, leave out `(.*?)`", guide.text("setup.md"))
        template = guide.block("setup.md", "loadmodule").replace(f" {argument}", "")
        template = template.replace("/usr/lib/redis/modules", str(self.module.parent))

        def apply(server):
            assert_no_strict_words(self.follow(server, "--best-effort --yes"))

        for shard in self.shards:
            for server in shard:
                move_user(server)
                give_masterauth(server)
                plan = assert_no_strict_words(self.follow(server, "setup --best-effort\n"))
                assert re.findall(r"(?m)^    (\w.*)", plan) == template.splitlines(), plan
                assert "can give a lock a second holder" in plan, plan
            self.hand_back(self.in_turn(shard, apply, partial(self.follow, words="--no-rewrite")))
        report = assert_no_strict_words(self.await_doctor("--best-effort"))
        assert len(re.findall("second holder|two holders", report)) == 1, report

    def primary(self):
        (primary,) = filter(is_primary, self.deployment.servers)
        return primary


def assert_no_strict_words(output):
    # The line with which `failover` confirms that locks are granted.
    assert not STRICT_WORDS.search(output.replace("has no quiet time left", "")), output
    return output


@contextlib.contextmanager
def at_best_effort(options, flavour, layout, module):
    timeout_s = NODE_TIMEOUT_S if layout is ClusterOfSix else 30
    with deployed(layout, flavour, timeout_s=timeout_s) as deployment:
        operator = Operator(options, deployment)
        operator.install(module)
        store_data(operator.primary())
        with counting(deployment):
            operator.set_up()
            yield operator
        assert has_data(operator.primary())


def lose_the_replica(operator):
    primary = operator.primary()
    (replica,) = (server for server in operator.deployment.servers if server is not primary)
    replica.crash()
    wait_until("the replica is gone", lambda: not primary.call("ROLE")[2])
    assert primary.call("SET", "{k}session", 1) == b"OK"
    assert primary.call("LOCK.ACQUIRE", "{k}lock:other", "bob", HOUR_MS) > 0
    replica.start_again()
    replica.wait_until_synced()


def upgrade(operator, module=MODULE, version=CURRENT):
    deployment = operator.deployment
    operator.install(module)
    if isinstance(deployment, Single):
        operator.follow(operator.primary(), "INFO lock", "upgrade.md")
    else:
        operator.outwait_votes()
        text, program = runbook.restart_shard(deployment), operator.options.program
        output = runbook.run(deployment, text, program, ssh=restart, update_dns=lambda _: None)
        assert_no_strict_words(output)
    assert all(server.info("lock")["lock_version"] == version for server in deployment.servers)


def install_roll_back_and_upgrade(options, flavour, layout):
    """No step pauses locking, although no old primary has a proof that its successor can use."""
    with at_best_effort(options, flavour, layout, MODULE) as operator:
        token = operator.primary().call("LOCK.ACQUIRE", LOCK, "alice", HOUR_MS)
        for release in ((options.last / MODULE.name, options.last.name), (MODULE, CURRENT)):
            upgrade(operator, *release)
            assert operator.primary().call("LOCK.ACQUIRE", f"{LOCK}:{release[1]}", "bob", HOUR_MS)
        assert operator.primary().lock(LOCK)["token"] == token


def set_up_to_removal(options, flavour, layout):
    last_release = options.last / MODULE.name
    with at_best_effort(options, flavour, layout, last_release) as operator:
        deployment = operator.deployment
        token = operator.primary().call("LOCK.ACQUIRE", LOCK, "alice", HOUR_MS)
        if layout is not OneServer:
            lose_the_replica(operator)
        upgrade(operator)
        if layout is not OneServer:
            runbook.await_supervisors(deployment)
            operator.follow(operator.primary(), "failover\n", "upgrade.md")
        operator.await_doctor("--best-effort")
        assert operator.primary().lock(LOCK)["token"] == token

        def remove(server):
            assert_no_strict_words(operator.follow(server, "remove\n", "remove.md"))
            operator.follow(server, "remove --yes", "remove.md")
            assert "lock_version" not in server.info("everything")

        operator.outwait_votes()
        fail_over = partial(operator.follow, words="--without-module", page="remove.md")
        for shard in operator.shards:
            operator.hand_back(operator.in_turn(shard, remove, fail_over), "--without-module")


def add_replica(operator, shard):
    deployment = operator.deployment
    if isinstance(deployment, Sharded):
        shard.append(deployment.start_node())
        deployment.join(shard)
    else:
        shard.append(deployment._start_protected(f"replicaof 127.0.0.1 {operator.primary().port}"))
    move_user(shard[-1])
    shard[-1].add_line(f"loadmodule {operator.module}\ntcp-keepalive 20")
    restart(shard[-1])
    shard[-1].wait_until_synced()


def leave_strict(operator):
    def delete_settings(server):
        server.process.terminate()
        server.process.wait(120)
        file = server.home / "server.conf"
        settings = r"(?m) max-ttl \d+|^(lock\.max-ttl|min-replicas-).*"
        file.write_text(re.sub(settings, "", file.read_text()))
        server.start_again()

    fail_over = partial(operator.follow, words="failover\n", page="upgrade.md")
    operator.outwait_votes()
    for shard in operator.shards:
        for server in shard:
            operator.follow(server, "CONFIG SET")
        operator.hand_back(operator.in_turn(shard, delete_settings, fail_over))
    assert_no_strict_words(operator.await_doctor("--best-effort"))
    assert operator.primary().call("LOCK.ACQUIRE", "{k}lock:other", "bob", HOUR_MS) > 0


def forgotten_flag(options, flavour):
    with at_best_effort(options, flavour, WatchedPair, MODULE) as operator:
        replica = operator.deployment.servers[0]
        operator.follow(replica, "setup --yes")
        replica.wait_until_synced()
        for words in ("setup --best-effort\n", "doctor --best-effort"):
            assert "Leave the strict level" in operator.follow(replica, words, status=1)
        leave_strict(operator)


def to_strict_and_back(options, flavour, layout):
    with at_best_effort(options, flavour, layout, MODULE) as operator:
        deployment = operator.deployment
        if layout is not OneServer:
            for shard in operator.shards:
                add_replica(operator, shard)
            assert str(deployment.servers[-1]) in operator.await_doctor("--best-effort")
        token = operator.primary().call("LOCK.ACQUIRE", LOCK, "alice", HOUR_MS)
        assert LOCK in operator.follow(operator.primary(), "list")
        operator.outwait_votes()
        assert operator.primary().call("LOCK.RENEW", LOCK, "alice", 60_000) == 1

        def fail_over(old):
            plan = operator.reader.type(old, "redis-lock setup\n")
            assert "run redis-lock failover --accept-quiet-time," in plan, plan
            operator.follow(old, "--accept-quiet-time", status=75)

        def is_granting(shard):
            # A plain primary refuses writes until its replicas have acknowledged one.
            with contextlib.suppress(*[ReplyError] * is_plain(deployment)):
                assert operator.primary().call("LOCK.RENEW", LOCK, "alice", 60_000) == 1
            return next(filter(is_primary, shard)).info("lock")["lock_quiet_ms"] == "0"

        for shard in operator.shards:
            old = operator.in_turn(shard, partial(operator.follow, words="setup --yes"), fail_over)
            assert not is_granting(shard)
            wait_until("the quiet time is over", partial(is_granting, shard), 180, interval=1)
            operator.hand_back(old)
        operator.await_doctor()
        _, report = redis_lock(options, deployment, operator.primary(), "doctor", "--json")
        assert json.loads(report)["crash"]["two_holders"] is False
        assert operator.primary().lock(LOCK)["token"] == token
        leave_strict(operator)
