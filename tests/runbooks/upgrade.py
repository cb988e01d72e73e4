"""Executes docs/operate/runbooks.md and its variants under load: an upgrade, two restarts, a rollback."""

import contextlib
import time
from functools import partial

import rolling
from load import Load, connect
from support import deployed, is_plain, redis_lock

from testkit import MODULE, Proxy, runbook, wait_until
from testkit.deployments import DURABLE, Installed, Quorum, Replicated, Sharded

# No quiet time ends by itself within a test, and a busy machine does not look like a failure.
PATIENT = {"max_ttl_ms": 600000, "timeout_s": 30}

# The last release whose failovers have no proof, and the last of all.
WITHOUT_PROOFS = "0.1.1"
LAST = "0.1.5"


def rounds(deployment, before):
    """Yields the release to install, the page's steps, and how many proofs that takes."""
    present = MODULE.parent
    first = ["1. Restart the replicas", *runbook.waiting_steps(deployment)]
    last = ["3. Move the clients"] if is_plain(deployment) else []
    last.append("4. Restart the old primary")
    manual = runbook.manual_steps(deployment)
    by_program = [*first, runbook.program_step(deployment), *last], 1
    without_proof = [*first, *manual, "Without a proof", *last], 0
    between_releases = without_proof if before.name == WITHOUT_PROOFS else by_program
    yield present, *between_releases
    yield present, *by_program
    yield present, [*first, *manual, "Carry the proof", *last], 1
    if isinstance(deployment, Sharded) and "valkey" not in deployment.flavour:
        # The first primary is replaced again. No command shows when Redis would vote for that.
        time.sleep(2 * deployment.timeout_s)
    yield before, *between_releases


def maintain(deployment, options, before):
    """Returns the headings of the blocks that it ran."""
    executed, expected_proofs = set(), 0
    with contextlib.ExitStack() as stack:
        proxy = Proxy(deployment.primary())
        stack.callback(proxy.stop)
        load = Load(connect(deployment, proxy))
        stack.callback(load.close)
        for release, steps, proofs in rounds(deployment, before):
            runbook.run(
                deployment,
                steps,
                options.program,
                restart=partial(Installed.restart, release=release),
                move_clients=partial(setattr, proxy, "server"),
            )
            executed.update(steps)
            load.check(deployment.primary())
            for server in deployment.servers:
                version = server.info("lock").get("lock_version", WITHOUT_PROOFS)
                assert (version == before.name) == (release == before), version
            expected_proofs += proofs
            logs = "".join(server.log() for server in deployment.servers)
            assert logs.count("accepted the old primary's proof") == expected_proofs
        load.finish(deployment.primary())
    return executed


def examine_mixed_releases(deployment, options):
    """What an older module cannot tell is only a warning."""
    primary, replica, _ = deployment.servers
    replica.restart(MODULE.parent)
    deployment.wait_for_replicas()
    wait_until("a clean bill", lambda: redis_lock(options, deployment, primary, "doctor")[0] == 0)
    _, output = redis_lock(options, deployment, primary, "doctor")
    assert f"{replica}: WARNING: Its module is newer" in output, output


def upgrade(options, flavour, layout, release=WITHOUT_PROOFS):
    """With passwords, and the documented users on servers and Sentinels."""
    module = options.releases / release / MODULE.name
    if layout is Quorum:
        lines = (*DURABLE, rolling.MAX_TTL)
        with deployed(layout, flavour, module, is_secured=True, lines=lines) as quorum:
            return rolling.restart_nodes(options, quorum, [MODULE.parent, module.parent])
    with deployed(layout, flavour, module, is_secured=True, **PATIENT) as deployment:
        if is_plain(deployment):
            examine_mixed_releases(deployment, options)
        return maintain(deployment, options, module.parent)


def from_last_release(options, flavour, layout):
    return upgrade(options, flavour, layout, LAST)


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
        steps = ["1. Restart the replicas", runbook.program_step(deployment)]
        steps += ["3. Move the clients", "4. Restart the old primary"]
        runbook.run(deployment, steps, options.program, restart=restart, move_clients=move_clients)
        check_files()
        assert all(server.call("GET", "data") == b"kept" for server in deployment.servers)


def restart_nodes_without_persistence(options, flavour):
    with deployed(Quorum, flavour, lines=('save ""', rolling.MAX_TTL)) as quorum:
        return rolling.restart_nodes(options, quorum, [MODULE.parent])
