"""A deployment from its first installation to the removal, by the guide."""

import contextlib
import json
import re
import shlex
import tempfile
from pathlib import Path

import hook
import jobs
from machine import ADDRESSES, hosts
from reader import CONFIGURATION, PASSWORD, QUOTED, Reader, primary_of
from writes import counting

from testkit import guide, wait_until
from testkit.deployments import user_line

SENTINEL_CONFIGURATION = "/etc/redis/sentinel.conf"


@contextlib.contextmanager
def readers(options, count, has_tls):
    with tempfile.TemporaryDirectory() as folder, hosts(options.debian, count) as booted:
        certificates = Path(folder, "tls") if has_tls else None
        if has_tls:
            guide.make_tls_files(certificates, *ADDRESSES)
        yield [Reader(host, certificates) for host in booted]


def start_server(reader, *lines):
    """Debian's server, as it was in use before the reader came to the guide."""
    reader.host.shell(guide.block("install.md", "install redis-server"))
    reader.listen(6379)
    reader.add_lines(f"requirepass {QUOTED}", *lines)
    reader.host.shell("sudo systemctl restart redis-server")


def start_sentinel(reader, primary):
    reader.host.shell("sudo apt-get install redis-sentinel; sudo systemctl stop redis-sentinel")
    reader.host.shell(f"sudo sed -i -E '/mymaster|hostnames/d' {SENTINEL_CONFIGURATION}")
    # Sentinel 7.0 saves a password without quotes, and then cannot start with an unusual one.
    lines = [f"sentinel monitor main {primary.name} 6379 2"]
    lines += ["sentinel auth-user main sentinel", "sentinel auth-pass main sentinel"]
    if reader.has_tls:
        lines += ["sentinel resolve-hostnames yes", "sentinel announce-hostnames yes"]
        lines += [f"sentinel announce-ip {reader.name}", "tls-replication yes"]
    reader.listen(26379, SENTINEL_CONFIGURATION)
    reader.add_lines(*lines, file=SENTINEL_CONFIGURATION)
    reader.host.shell("sudo systemctl enable --now redis-sentinel")


def install_and_restart_no_server(reader, package):
    units = ("redis-server", "redis-sentinel")
    before = [reader.host.unit(unit, "MainPID") for unit in units]
    output = reader.install(package)
    assert [reader.host.unit(unit, "MainPID") for unit in units] == before, output


def await_doctor(reader):
    """Sentinels take some seconds to learn of a change."""
    with contextlib.suppress(TimeoutError):
        healthy = "redis-lock doctor >/dev/null && echo yes || true"
        wait_until("the doctor is content", lambda: reader.type(healthy), interval=2)
    reader.follow("setup.md", "redis-lock doctor")


def finish_set_up(everybody):
    for reader in everybody:
        reader.create_user(guide.block("setup.md", "user jobs"))
        assert reader.info("aof_enabled") == "0"
    # No client has locked yet.
    primary_of(everybody).call("LOCK.QUIET END")
    await_doctor(everybody[0])


def switch_file_on(reader):
    page = "append-only.md"
    run_id = re.search(r"run_id:(\w+)", reader.follow(page, "INFO server"))[1]
    reader.type(guide.block(page, "--before-aof").replace("RUN_ID", run_id))
    reader.follow(page, "CONFIG SET")
    for field, value in re.findall(r"`(aof_\w+):(\w+)`", guide.text(page)):
        reader.wait_for(field, value)
    reader.add_lines(guide.block(page, "appendonly yes", language="conf"))


def crash(everybody):
    """systemd has the primary back at once, and the replicas copy what it has loaded."""
    primary = primary_of(everybody)
    has_file = primary.info("aof_enabled") == "1"
    assert primary.call("LOCK.ACQUIRE order:17 alice 60000").isdigit()
    primary.call("SET order paid")
    for reader in everybody:
        wait_until("the write arrives", lambda reader=reader: reader.call("GET order"), interval=1)
    if has_file:
        primary.wait_for("aof_buffer_length", "0")
    primary.host.shell("sudo systemctl kill --signal KILL redis-server")
    restarts = ("redis-server", "NRestarts")
    wait_until("the restart", lambda: primary.host.unit(*restarts) == "1", interval=0.5)
    primary.wait_for("loading", "0")
    for reader in everybody:
        if reader is not primary:
            # The primary draws a new id when its first replica connects, so both are read anew.
            wait_until(
                "the replica has copied the primary",
                lambda reader=reader: reader.info("master_replid") == primary.info("master_replid"),
                interval=0.5,
            )
            reader.wait_for("master_link_status", "up")
        assert reader.call("GET data") == "kept"
        if has_file:
            assert reader.call("EXISTS order order:17") == "2", "the crash has erased writes"
    assert not primary.type("redis-cli LOCK.ACQUIRE order:17 bob 60000").isdigit()


def remove(everybody):
    old = primary_of(everybody)
    for reader in sorted(everybody, key=lambda reader: reader is old):
        reader.wait_for("aof_rewrite_in_progress", "0")
        plan = reader.follow("remove.md", "redis-lock remove\n")
        assert not re.search("A restart (would|may) change", plan), plan
        if reader is old and len(everybody) > 1:
            await_sentinels(everybody)
            reader.follow("remove.md", "--without-module")
        reader.follow("remove.md", "remove --yes")
        if len(everybody) > 1:
            reader.wait_for("master_link_status", "up")
        assert "redis-lock" not in reader.host.unit("redis-server", "ExecStop")
        assert (
            reader.host.shell("sudo find /etc -path '/etc/redis-lock*' -type f ! -name '*.bak'")
            == ""
        )
        assert reader.call("MODULE LIST") == ""
        assert reader.call("GET data") == "kept"
        assert reader.call("ACL DRYRUN jobs PING") == "OK"
    for reader in everybody:
        reader.host.shell("sudo apt-get purge redis-lock")


def refusals_under_systemd(reader):
    """What only the unit, or the server's own user, shows."""
    module = "/usr/lib/redis/modules/libredis_lock.so"
    for copy, mode in (("/opt/libredis_lock.so", 755), ("/usr/lib/libredis_lock.so", 700)):
        reader.host.shell(f"sudo install -m {mode} {module} {copy}")
        assert "may not read" in reader.fails(f"sudo redis-lock setup --module {copy}")

    # A second server has the same file, and its own settings on the command line.
    options = "--port 6380 --tls-port 0 --dir /tmp --pidfile '' --logfile '' --daemonize no"
    reader.host.shell(f"sudo systemd-run --unit second redis-server {CONFIGURATION} {options}")
    wait_until("it runs", lambda: reader.host.unit("second", "MainPID") != "0", interval=0.5)
    assert "is started with" in reader.fails("sudo redis-lock setup --yes")
    reader.host.shell("sudo systemctl stop second")

    script = "/usr/share/redis-lock/scripts/repair"
    assert "does not run this server" in reader.fails(f"{script} own-files orders cron")

    # The server has one key, so its snapshot takes as long as this delay.
    for delay_us, is_slow in ((7_000_000, True), (0, False)):
        reader.call(f"CONFIG SET rdb-key-save-delay {delay_us}")
        reader.call("BGSAVE")
        reader.wait_for("rdb_bgsave_in_progress", "0")
        plan = reader.follow("setup.md", "redis-lock setup\n")
        limits = r"redis-server.service has TimeoutStopSec=infinity and TimeoutStartSec=\d"
        assert bool(re.search(limits, plan)) == is_slow, plan

    # The plan needs no write access.
    reader.host.shell(f"sudo chmod o+x /etc/redis; sudo chmod o+r {CONFIGURATION}")
    if not reader.has_tls:
        assert "max-ttl 60000" in reader.host.shell("redis-lock setup")
        assert "as root" in reader.host.shell("redis-lock setup --yes 2>&1 || test $? = 71")
    reader.host.shell(f"sudo chmod o= /etc/redis {CONFIGURATION}")


def one_server(options, has_tls):
    """With TLS, the users are in an ACL file, and the operator chooses the append-only file."""
    with readers(options, 1, has_tls) as everybody:
        (reader,) = everybody
        start_server(reader)
        if has_tls:
            reader.call("ACL LIST | sudo -u redis tee /etc/redis/users.acl")
            reader.add_lines("aclfile /etc/redis/users.acl")
            reader.host.shell("sudo systemctl restart redis-server")
        reader.call("SET data kept")
        install_and_restart_no_server(reader, options.package)
        refusals_under_systemd(reader)
        # The page asks for a backup first. The counter's writes come after it.
        reader.call("SAVE")
        with counting(everybody):
            plan = reader.follow("setup.md", "redis-lock setup\n")
            assert "sudo systemctl restart redis-server" in plan, plan
            assert "WARNING" not in plan, plan
            reader.follow("setup.md", "setup --yes")
            reader.host.reboot()
            reader.wait_for("loading", "0")
            finish_set_up(everybody)
        if has_tls:
            switch_file_on(reader)

        jobs.prepare(reader, reader.url(6379), has_sentinels=False)
        jobs.run_from_cron(reader.host, reader)
        jobs.run_as_service(reader.host, reader)

        with counting(everybody):
            install_and_restart_no_server(reader, options.package)
            jobs.start_service(reader.host)
            jobs.wait_for_report(reader.host)
            assert "lock_version" in reader.follow("upgrade.md", "INFO lock")
        jobs.upgrade_program(reader.host)
        jobs.stop_service(reader.host)
        # The job has ended, and so no lock is held.
        reader.call("LOCK.QUIET END")
        crash(everybody)
        with counting(everybody):
            remove(everybody)


def start_under_sentinel(everybody):
    primary, *replicas = everybody
    for reader in everybody:
        lines = [f"replica-announce-ip {reader.name}"] * reader.has_tls
        if reader is not primary:
            lines += [f"replicaof {primary.name} 6379", f"masterauth {QUOTED}"]
            lines += ["tls-replication yes"] * reader.has_tls
        start_server(reader, *lines, user_line("sentinel", "Sentinel"))
    for replica in replicas:
        replica.wait_for("master_link_status", "up")
    for reader in everybody:
        start_sentinel(reader, primary)
    primary.call("SET data kept")


def await_sentinels(everybody):
    """As the script for upgrades does before its failover."""
    for reader in everybody:
        ask = "unset REDISCLI_AUTH; redis-cli -p 26379"

        def knows_all(reader=reader, ask=ask):
            replicas = reader.type(f"{ask} SENTINEL REPLICAS main")
            is_linked = replicas.count("master-link-status\nok") == 2
            is_linked &= not re.search("s_down|disconnected", replicas)
            return is_linked and "sentinels=3" in reader.type(f"{ask} INFO sentinel")

        wait_until("the Sentinels know everybody", knows_all, interval=1)


def load_with_replicas(everybody):
    old, *replicas = everybody
    assert "masterauth" in old.fails(guide.block("setup.md", "redis-lock setup\n"))
    for name, value in [("masterauth", PASSWORD)] + [("tls-replication", "yes")] * old.has_tls:
        old.call(f"CONFIG SET {name} {shlex.quote(value)}")
        old.add_lines(f"{name} {json.dumps(value)}")
    for reader in everybody:
        assert ("NOT YET" in reader.follow("setup.md", "redis-lock setup\n")) == (reader is old)
    for replica in replicas:
        replica.follow("setup.md", "setup --yes")
        replica.wait_for("master_link_status", "up")
    await_sentinels(everybody)
    assert "is the primary" in old.fails(guide.block("setup.md", "--accept-quiet-time"), status=75)
    plan = old.follow("setup.md", "setup --yes")
    assert not re.search("A restart (would|may) change", plan), plan
    old.wait_for("master_link_status", "up")


def sentinel(options, has_tls):
    """Without TLS, the hosts begin with the last release. With it, they get append-only files."""
    with readers(options, 3, has_tls) as everybody:
        start_under_sentinel(everybody)
        for reader in everybody:
            install_and_restart_no_server(reader, options.package if has_tls else options.earlier)
        with counting(everybody):
            load_with_replicas(everybody)
            finish_set_up(everybody)
        for reader in everybody:
            install_and_restart_no_server(reader, options.package)
            if has_tls:
                switch_file_on(reader)
        await_sentinels(everybody)
        everybody[0].follow("setup.md", "failover --dry-run")

        worker = everybody[0]
        urls = ",".join(reader.url(26379) for reader in everybody)
        jobs.prepare(worker, urls, has_sentinels=True)
        hook.enable(everybody)
        with counting(everybody):
            jobs.start_service(worker.host)
            jobs.wait_for_report(worker.host)
            token = worker.host.shell("cat token")
            worker.upgrade_under_sentinel(everybody)
            await_doctor(worker)
            assert {reader.info("lock_version") for reader in everybody} == {worker.release()}
            assert token in primary_of(everybody).call("LOCK.INFO job:report")
            jobs.stop_service(worker.host)

            hook.restart_and_reboot(everybody)
            await_doctor(worker)
        hook.break_command(next(one for one in everybody if one.info("role") == "slave"))

        jobs.run_as_service(worker.host, primary_of(everybody))
        crash(everybody)
        # `failover` refuses a quiet primary.
        primary = primary_of(everybody)
        primary.call("LOCK.QUIET END")
        with counting(everybody):
            remove(everybody)


def host_for_jobs(options):
    with readers(options, 1, has_tls=False) as (reader,):
        output = reader.install(options.package)
        assert re.findall(r"^Setting up (\S+)", output, re.M) == ["redis-lock"], output


def upgrade_under_needrestart(options):
    with readers(options, 1, has_tls=False) as (reader,):
        reader.host.shell(guide.block("install.md", "install redis-server"))
        reader.install(options.earlier)
        line = guide.block("install.md", "loadmodule /")
        reader.add_lines(f"requirepass {QUOTED}", line, line.replace("_lock", "_quorum"))
        reader.host.shell("sudo systemctl restart redis-server")
        server = reader.info("run_id")

        install_and_restart_no_server(reader, options.package)
        assert reader.info("run_id") == server
        # needrestart is at work here, and still restarts the server for another library.
        reader.host.shell("sudo apt-get install redis-sentinel")
        assert reader.info("run_id") == server
        library = "/usr/lib/*/libjemalloc.so.2"
        reader.host.shell(f"sudo sed -i '' {library}; sudo needrestart")
        assert reader.info("run_id") != server
        assert reader.info("lock_version") == reader.release()
