"""Follows docs/operate/upgrade.md under load: an upgrade, a restart and a rollback."""

import contextlib
import tomllib
from functools import partial

import rolling
from load import Load, connect
from support import deployed, is_plain, redis_lock

from testkit import MODULE, ROOT, Proxy, runbook, wait_until
from testkit.deployments import DURABLE, Installed, Quorum, Replicated

# No quiet time ends by itself within a test, and a busy machine does not look like a failure.
PATIENT = {"max_ttl_ms": 600000, "timeout_s": 30}

CURRENT = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def maintain(deployment, options, before):
    with contextlib.ExitStack() as stack:
        proxy = Proxy(deployment.primary())
        stack.callback(proxy.stop)
        load = Load(connect(deployment, proxy))
        stack.callback(load.close)
        for failovers, release in enumerate([MODULE.parent, MODULE.parent, before], 1):
            runbook.run(
                deployment,
                runbook.restart_shard(deployment),
                options.program,
                ssh=partial(Installed.restart, release=release),
                update_dns=partial(setattr, proxy, "server"),
            )
            load.check(deployment.primary())
            for server in deployment.servers:
                version = server.info("lock")["lock_version"]
                assert version == (before.name if release == before else CURRENT), version
            logs = "".join(server.log() for server in deployment.servers)
            assert logs.count("accepted the old primary's proof") == failovers
        load.finish(deployment.primary())


def examine_mixed_releases(deployment, options):
    """Different releases in a shard are only a warning."""
    primary, replica, _ = deployment.servers
    replica.restart(MODULE.parent)
    deployment.wait_for_replicas()
    wait_until("a clean bill", lambda: redis_lock(options, deployment, primary, "doctor")[0] == 0)
    _, output = redis_lock(options, deployment, primary, "doctor")
    assert f"{replica}: WARNING: Its module is newer" in output, output


def upgrade(options, flavour, layout):
    """With passwords, and the documented users on servers and Sentinels."""
    module = options.last / MODULE.name
    if layout is Quorum:
        lines = (*DURABLE, rolling.MAX_TTL)
        with deployed(layout, flavour, module, is_secured=True, lines=lines) as quorum:
            return rolling.restart_nodes(options, quorum, [MODULE.parent, module.parent])
    with deployed(layout, flavour, module, is_secured=True, **PATIENT) as deployment:
        if is_plain(deployment):
            examine_mixed_releases(deployment, options)
        return maintain(deployment, options, module.parent)


def slow_files(options, flavour):
    """The script neither restarts nor promotes a server that is writing its first file."""

    def begin_file(server):
        server.call("CONFIG", "SET", "appendonly", "no", "rdb-key-save-delay", 2_000_000)
        server.call("CONFIG", "SET", "appendonly", "yes")

    def check_files():
        for server in deployment.servers:
            assert server.info("persistence")["aof_rewrite_in_progress"] == "0", str(server)

    def restart(server):
        check_files()
        server.shut_down(save=False)
        server.start_again()
        server.wait_until_synced()
        begin_file(server)

    def move_clients(_):
        check_files()
        begin_file(deployment.servers[0])

    with deployed(Replicated, flavour, is_secured=True, **PATIENT) as deployment:
        primary, replica, _ = deployment.servers
        primary.call("SET", "data", "kept")
        wait_until("the replica has the key", lambda: replica.call("DBSIZE"))
        begin_file(replica)
        text = runbook.restart_shard(deployment)
        runbook.run(deployment, text, options.program, ssh=restart, update_dns=move_clients)
        check_files()
        assert all(server.call("GET", "data") == b"kept" for server in deployment.servers)


def restart_nodes_without_persistence(options, flavour):
    with deployed(Quorum, flavour, lines=('save ""', rolling.MAX_TTL)) as quorum:
        return rolling.restart_nodes(options, quorum, [MODULE.parent])
