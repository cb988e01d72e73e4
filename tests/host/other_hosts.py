"""Follows "Serve other hosts" in install.md, and runs the README's job from a second host."""

import re

import jobs
from lives import readers
from reader import CONFIGURATION

from testkit import guide, wait_until
from testkit.paths import ROOT

PAGE = "install.md"
ACL_FILE = "/etc/redis/users.acl"
PASSWORD, JOB_PASSWORD = "for-default", "for-jobs"
AS_DEFAULT = f"REDIS_LOCK_AUTH={PASSWORD}"
AS_JOBS = f"REDIS_LOCK_USER=jobs REDIS_LOCK_AUTH={JOB_PASSWORD}"
UNREACHABLE, REFUSED = 69, 77
REPLICA, SENTINELS = 6380, (26379, 26380, 26381)


def section():
    return guide.text(PAGE).split("\n## Serve other hosts\n")[1].split("\n## ")[0]


def quoted(start):
    """The section's first code span with this start, with the password filled in."""
    span = next(code for code in section().split("`")[1::2] if code.startswith(start))
    return span.replace("PASSWORD", PASSWORD)


def edit_line(server, pattern, replacement):
    file = server.host.root / CONFIGURATION.lstrip("/")
    text, count = re.subn(pattern, replacement, file.read_text(), flags=re.M)
    assert count == 1, pattern
    file.write_text(text)


def add_address(server):
    """Follows the first step. A server does not start with an address beside a wildcard."""
    wildcards = {quoted("*"), quoted("0.0.0.0")}
    edit_line(
        server,
        f"^{quoted('bind')} .*",
        lambda line: line[0] + f" {server.host.address}" * wildcards.isdisjoint(line[0].split()),
    )


def restart(server):
    # systemd refuses a sixth start within ten seconds, unless its counter is reset.
    server.host.shell("sudo systemctl reset-failed redis-server")
    server.host.shell(guide.block(PAGE, "systemctl restart"))


def call(server, command):
    """Sends a command from a shell that was prepared as the third step says."""
    return server.host.shell(server.as_root(f"redis-cli -e {command}"), f"{PASSWORD}\n")


def start_new_server(server, kind):
    """Follows "A new server", and declares the user that jobs.md asks for."""
    server.host.shell(guide.block(PAGE, "install redis-server"))
    for word in ("loadmodule", "appendonly"):
        server.add_lines(guide.block(PAGE, word, language="conf"))
    user = guide.block("setup.md", "user jobs").replace("PASSWORD", JOB_PASSWORD)
    server.add_lines(user, file=ACL_FILE if kind == "aclfile" else CONFIGURATION)
    if kind == "aclfile":
        server.add_lines(f"aclfile {ACL_FILE}")
    if kind == "nopass":
        server.add_lines("user default on nopass ~* &* +@all")
    if kind == "wildcard":
        edit_line(server, "^bind .*", "bind 0.0.0.0")
    restart(server)


def job_line(server):
    (line,) = re.findall(r"^redis-lock run .*", (ROOT / "README.md").read_text(), re.M)
    assert f" {server.host.address}:6379 " in line, line
    return line


def assert_job_fails(client, server, login, status, cause):
    jobs.write_report(client.host)
    output = client.host.shell(f"{login} {job_line(server)} 2>&1 && exit 1; test $? = {status}")
    assert cause in output, output
    assert client.host.shell("cat token") == ""


def assert_protected_mode(client, server):
    for login in ("", AS_DEFAULT, AS_JOBS):
        assert_job_fails(client, server, login, REFUSED, "protected mode")


def assert_job_runs_only_with_a_password(client, server):
    assert quoted("NOAUTH") in server.host.shell(quoted("redis-cli"))
    assert call(server, "PING") == "PONG"
    assert_job_fails(client, server, "", REFUSED, "NOAUTH")
    for login in (AS_DEFAULT, AS_JOBS):
        assert_job_fails(client, server, f"{login}-wrong", REFUSED, "authentication failed")
        client.host.shell(f"{login} {job_line(server)}")
        assert client.host.shell("cat token").isdigit()
        # The minimum hold would make the next job skip its run.
        assert call(server, "DEL job:report") == "1"


def serve_other_hosts(options, kind):
    """`kind` is "new", "nopass" with a `user default` line, "aclfile", or "wildcard" in `bind`."""
    with readers(options, 2, has_tls=False) as (server, client):
        for reader in (server, client):
            reader.install(options.package)
        start_new_server(server, kind)
        server.host.shell("redis-cli -e SET data kept")
        # A shared lock is a transaction in the AOF, which a restricted default user would lose.
        token = server.host.shell("redis-cli -e LOCK.ACQUIRE order:17 alice 3600000 SHARED")
        if kind == "wildcard":
            assert_protected_mode(client, server)
        else:
            assert_job_fails(client, server, AS_JOBS, UNREACHABLE, "Connection refused")

        # The page restarts once. The earlier restarts show that no step can be left out.
        add_address(server)
        restart(server)
        assert_protected_mode(client, server)

        server.add_lines(f"{quoted('requirepass')} {PASSWORD}")
        if kind in ("nopass", "aclfile"):
            restart(server)
            assert_protected_mode(client, server)
        if kind == "nopass":
            edit_line(server, f"^(user default .*){quoted('nopass')}", rf"\1{quoted('>')}")
        if kind == "aclfile":
            server.add_lines(quoted("user default on"), file=ACL_FILE)
        restart(server)
        assert_job_runs_only_with_a_password(client, server)

        # The first step's remedy for an address that comes up late.
        edit_line(server, "^bind .*", quoted("bind *"))
        # A reader who repeats the first step must leave that line as it is.
        add_address(server)
        restart(server)
        assert_job_runs_only_with_a_password(client, server)

        assert call(server, "GET data") == "kept"
        assert call(server, f"LOCK.RELEASE order:17 alice TOKEN {token}") == "1"


def second_user_with_nopass(options):
    with readers(options, 2, has_tls=False) as (server, client):
        for reader in (server, client):
            reader.install(options.package)
        start_new_server(server, "new")
        server.add_lines("user app on nopass ~* &* +@all")
        stranger = "REDIS_LOCK_USER=app REDIS_LOCK_AUTH=guessed"
        add_address(server)
        restart(server)
        assert_job_fails(client, server, stranger, REFUSED, "protected mode")

        # The default user's password ends protected mode for every user.
        server.add_lines(f"{quoted('requirepass')} {PASSWORD}")
        restart(server)
        client.host.shell(f"{stranger} {job_line(server)}")
        assert call(server, "DEL job:report") == "1"

        (rule,) = re.findall(r"Replace other users' `(\w+)` too", section())
        edit_line(server, f"^(user app .*){rule}", rf"\1{quoted('>')}")
        restart(server)
        assert_job_fails(client, server, stranger, REFUSED, "authentication failed")
        client.host.shell(f"REDIS_LOCK_USER=app {AS_DEFAULT} {job_line(server)}")
        assert client.host.shell("cat token").isdigit()


def start_neighbour(host, port, *lines):
    """Starts a replica or a Sentinel on the server's host."""
    host.write(f"{port}/conf", "\n".join([f"port {port}", "bind 127.0.0.1", *lines, ""]).encode())
    mode = "--sentinel" if port in SENTINELS else ""
    host.shell(f"cd {port}; sudo systemd-run --same-dir redis-server conf {mode}")


def sentinels_with_auth_pass(options):
    """The primary has no password, so its replica and its Sentinels are on the same host."""
    with readers(options, 2, has_tls=False) as (server, client):
        for reader in (server, client):
            reader.install(options.package)
        start_new_server(server, "new")
        server.host.shell("redis-cli -e SET data kept")
        start_neighbour(server.host, REPLICA, "replicaof 127.0.0.1 6379", "logfile log")

        def ask(port, command):
            return server.host.shell(f"redis-cli -p {port} {command} || true")

        def await_reply(ports, command, text):
            wait_until(text, lambda: all(text in ask(port, command) for port in ports), interval=1)

        def set_masterauth(password):
            assert ask(REPLICA, f"CONFIG SET {quoted('masterauth')} '{password}'") == "OK"

        def set_auth_pass(password):
            for port in SENTINELS:
                assert ask(port, f"SENTINEL SET main {quoted('auth-pass')} '{password}'") == "OK"

        await_reply([REPLICA], "INFO replication", "master_link_status:up")
        # After a split vote, the next election waits for twice `failover-timeout`.
        lines = ("sentinel monitor main 127.0.0.1 6379 2", "sentinel failover-timeout main 10000")
        for port in SENTINELS:
            start_neighbour(server.host, port, *lines)
        await_reply(SENTINELS, "INFO sentinel", "slaves=1,sentinels=3")

        # An early `masterauth` cuts the replica off, and a failover would then lose writes.
        set_masterauth(PASSWORD)
        ask(REPLICA, "CLIENT KILL TYPE master")
        log = f"sudo cat {REPLICA}/log"
        wait_until("the refusal", lambda: "Unable to AUTH" in server.host.shell(log), interval=1)
        set_masterauth("")
        await_reply([REPLICA], "INFO replication", "master_link_status:up")

        set_auth_pass(PASSWORD)
        add_address(server)
        server.add_lines(f"{quoted('requirepass')} {PASSWORD}")
        restart(server)
        assert_job_runs_only_with_a_password(client, server)
        # A Sentinel learns the new run id from INFO, which needs the password.
        run_id = re.search(r"run_id:(\w+)", call(server, "INFO server"))[1]
        await_reply(SENTINELS, "SENTINEL MASTER main", f"runid\n{run_id}\nflags\nmaster\n")
        set_masterauth(PASSWORD)
        await_reply([REPLICA], "INFO replication", "master_link_status:up")
        assert ask(REPLICA, "GET data") == "kept"

        # Without the password, the Sentinels promote the replica beside a healthy primary.
        set_auth_pass("")
        await_reply([REPLICA], "INFO replication", "role:master")
        assert "role:master" in call(server, "INFO replication")
