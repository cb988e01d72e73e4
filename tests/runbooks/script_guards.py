"""What the scripts in packaging/scripts refuse, and where they give up."""

import subprocess

from host_shell import HostShell
from support import deployed, has_data, store_data
from upgrade import PATIENT, WITHOUT_PROOFS

from testkit import MODULE, runbook, temporary
from testkit.deployments import DURABLE, Installed, Replicated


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


def assert_stays_quiet(deployment, program):
    """The script moves the clients, and does not restart the old primary in the quiet time."""
    old, new, _ = deployment.servers
    store_data(old)
    before, moves = old.info("server")["run_id"], []

    def restart(server):
        server.restart(deployment.module.parent)

    text = runbook.restart_shard(deployment, "--without-proof", "--timeout 10")
    output = runbook.run(deployment, text, program, 1, ssh=restart, update_dns=moves.append)
    assert f"until the quiet time of {new} is over" in output, output
    assert int(new.info("lock")["lock_quiet_ms"]) > 0
    assert (moves, old.info("server")["run_id"]) == ([new], before)
    assert has_data(new)


def refused_proof(options, flavour):
    """Between modules that know proofs, --without-proof ends no quiet time."""
    with deployed(Replicated, flavour, **PATIENT) as deployment:
        deployment.primary().call("CONFIG", "SET", "lock.max-ttl", 0)
        assert_stays_quiet(deployment, options.program)


def missing_write(options, flavour):
    """Nor does it between old modules, if the failover has lost a write."""
    module = options.releases / WITHOUT_PROOFS / MODULE.name
    with deployed(Replicated, flavour, module, **PATIENT) as deployment:
        old, new, other = (server.port for server in deployment.servers)
        lossy = deployment.home / "redis-lock"
        lossy.write_text(f"""#!/bin/sh
case $* in *--dry-run*) exit ;; esac
redis-cli -p {new} REPLICAOF NO ONE
redis-cli -p {old} SET lost 1
redis-cli -p {other} REPLICAOF 127.0.0.1 {new}
redis-cli -p {old} REPLICAOF 127.0.0.1 {new}
exit 75
""")
        lossy.chmod(0o755)
        assert_stays_quiet(deployment, lossy)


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
