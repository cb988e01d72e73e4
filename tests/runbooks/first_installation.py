"""Follows docs/operate/setup.md and jobs.md, host by host, on servers with data and passwords."""

import contextlib
import json
import os
import re
import shlex
import subprocess
import threading

from support import (
    SUDO,
    configure,
    deployed,
    has_data,
    is_plain,
    is_primary,
    redis_lock,
    store_data,
)

from testkit import MODULE, ReplyError, Server, free_port, guide, runbook, temporary, wait_until
from testkit.access import documented_rules
from testkit.deployments import SENTINEL_PASSWORD, Monitored, Replicated, Sharded, Single

# It has to survive the page's commands and the configuration file's quoting.
PASSWORD = 'a "b" \\c $d \'e'
QUOTED = '"' + PASSWORD.replace("\\", "\\\\").replace('"', '\\"') + '"'
JOB_PASSWORD = PASSWORD + " `f` & \\"
INCLUDED_USER = "user shop on >shop ~* +@all\n"


def section(page, heading):
    return re.search(rf"^## {heading}\n.*?^## ", guide.text(page), re.M | re.S)[0]


# The stop hook needs systemd, so tests/host runs that step.
PAGES = guide.text("setup.md").replace(section("setup.md", "Enable the stop hook"), "")
BLOCKS = re.findall(r"^```(?:bash|sh|conf)\n(.*?)^```", PAGES, re.M | re.S)
BLOCKS += re.findall(r"^```bash\n(.*?)^```", guide.text("jobs.md"), re.M | re.S)

# The commands of a host, whose server has another port and no service.
HOST = """
redis-cli() { command redis-cli -p "$PORT" "$@"; }
REDIS_LOCK_URL=redis://127.0.0.1:$PORT
"""


class AsFound:
    """One password for everything on the servers, which only the replicas know as masterauth.

    The application's user is in an included file, which CONFIG REWRITE would repeat.
    """

    def _start_protected(self, *lines, **_):
        included = self.home / f"included-{len(self.processes)}.conf"
        included.write_text(INCLUDED_USER)
        is_replica = any(line.startswith("replicaof") for line in lines)
        is_replica |= isinstance(self, Sharded) and len(self.processes) in (1, 2)
        server = self._start(
            f"include {included}",
            f"requirepass {QUOTED}",
            "repl-diskless-sync-delay 0",
            *[f"masterauth {QUOTED}"] * is_replica,
            # No replica leaves for a primary without one before the reader has begun.
            "cluster-migration-barrier 9",
            *(line for line in lines if "replica-migration" not in line),
            modules=[],
        )
        server.included = included
        return server

    def _end_quiet_time(self, server):
        """There is none without the module."""

    def _sentinel_security(self):
        return [f"requirepass {SENTINEL_PASSWORD}", f"sentinel auth-pass main {QUOTED}"]

    @property
    def login(self):
        return {"REDIS_LOCK_AUTH": PASSWORD, "REDIS_LOCK_SENTINEL_AUTH": SENTINEL_PASSWORD}


class Reader:
    """Types blocks of the page, and remembers which."""

    def __init__(self, options, deployment):
        self.options, self.deployment = options, deployment
        self.executed = set()
        self.environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("REDIS")},
            "HOME": str(deployment.home),
            "PATH": f"{options.program.parent}:{os.environ['PATH']}",
        }

    def block(self, *words):
        (number,) = (n for n, block in enumerate(BLOCKS) if all(word in block for word in words))
        self.executed.add(f"setup: {number}")
        return BLOCKS[number]

    def logins(self):
        return self.block("read -rs REDISCLI_AUTH") + self.block("read -rs REDIS_LOCK_SENTINEL")

    def prologue(self):
        return SUDO + self.logins() + HOST

    def on_host(self, server, *words, status=0):
        """Runs the block with these words in a shell on the host of this server."""
        file = server.home / "server.conf"
        text = self.block(*words).replace("setup", f"setup {file} --module {MODULE}")
        text, *restarts = text.replace(" && sudo", "\nsudo").split(
            "sudo systemctl restart redis-server\n"
        )
        output = self.type(server, text, status)
        for _ in restarts:
            restart(server)
        return output

    def type(self, server, text, status=0):
        script = f"{self.prologue()}{{ {text}}} 2>&1\ntest $? = {status}"
        output = self.shell(script, f"{PASSWORD}\n{SENTINEL_PASSWORD}\n", PORT=str(server.port))
        assert PASSWORD not in output
        return output

    def shell(self, script, typed="", program="bash", **variables):
        done = subprocess.run(
            [program, "-c", script],
            input=typed,
            env={**self.environment, **variables},
            cwd=self.deployment.home,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        if done.returncode:
            output = done.stdout + done.stderr
            # The gate's summary shows only the first line of an error.
            last_line = output.rstrip().rpartition("\n")[2]
            raise RuntimeError(f"this failed: {last_line}\n{script}\n{output}")
        return done.stdout


class TlsReader(Reader):
    """Gives the commands no options: the page's block for TLS has to be enough."""

    def __init__(self, options, deployment, port):
        super().__init__(options, deployment)
        self.port = port

    def prologue(self):
        tls = self.block("rediss://").replace("6379", str(self.port))
        interactive = "shopt -s expand_aliases\nhostname() { echo localhost; }\n"
        return SUDO + interactive + self.logins() + tls


@contextlib.contextmanager
def counting(deployment):
    """An application that writes all along. No write that was acknowledged may be lost."""
    counts, is_over = [0], threading.Event()

    def count():
        while not is_over.wait(0.02):
            for server in deployment.servers:
                with contextlib.suppress(OSError, ReplyError):
                    counts.append(server.call("INCR", "{k}visits"))

    thread = threading.Thread(target=count)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
    assert len(counts) > 1
    assert counts == sorted(set(counts)), "a write was lost"


def restart(server):
    """As systemd does it: a server without snapshots saves nothing."""
    server.process.terminate()
    server.process.wait(120)
    server.start_again()


def move_user(server):
    server.included.write_text("")
    server.add_line(INCLUDED_USER)


def read_plans(reader, deployment, servers):
    """Step 1, with the remedies of the page's table."""
    is_watched = isinstance(deployment, Monitored)
    for server in servers:
        lacks_login = server is servers[0] and not isinstance(deployment, Single)
        status = int(is_watched or lacks_login)
        plan = reader.on_host(server, "setup\n", status=status)
        assert ("PROBLEM: user is set in" in plan) == is_watched, plan
        assert ("PROBLEM: The replicas have masterauth" in plan) == lacks_login, plan
        if is_watched or "cannot save the roles" in plan:
            move_user(server)
        if lacks_login:
            server.call("CONFIG", "SET", "masterauth", PASSWORD)
            assert "masterauth differs" in reader.on_host(server, "setup\n", status=1)
            server.add_line(f"masterauth {QUOTED}")
            plan = reader.on_host(server, "setup\n")
            assert "its replicas then erase their newer data" in plan, plan
            output = configure(reader.options, server, "setup", "--yes", status=1)
            assert "NOT YET: This is a primary with replicas" in output, output


def save_roles(reader, deployment, new):
    """Without Sentinel or a cluster, setup and the doctor name each file with an old role."""
    host, port = str(new).split(":")
    old, *others = deployment.servers
    output = redis_lock(reader.options, deployment, new, "doctor")[1]
    assert f"{old}: WARNING: This server is a replica of {new}, but" in output, output
    for server in others:
        assert re.search(f"{server}: WARNING: .* but a restart .* replicaof ", output), output
        assert re.search("PROBLEM: .* replicaof ", reader.on_host(server, "setup\n", status=1))
        file = server.home / "server.conf"
        file.write_text(re.sub(r"(?m)^replicaof .*", "", file.read_text()))
        if server is not new:
            server.add_line(f"replicaof {host} {port}")


def hand_back(reader, deployment, old, options=""):
    def is_known(node):
        return not re.search(b"disconnected|[ ,]fail", node.call("CLUSTER", "NODES"))

    wait_until("the nodes see each other", lambda: all(map(is_known, deployment.processes)))
    block = guide.block("upgrade.md", "failover --to")
    reader.type(old, block.replace("6379", f"{old.port} {options}"))
    assert deployment.primary() is old
    deployment.wait_for_replicas()


def load_with_replicas(reader, deployment):
    old, *replicas = deployment.servers
    for replica in replicas:
        reader.on_host(replica, "--yes")
        replica.wait_until_synced()
    if is_plain(deployment):
        assert "restarts in place" in reader.on_host(old, "--yes")
        deployment.wait_for_replicas()
        assert deployment.primary() is old
        return
    assert "That is expected" in reader.on_host(old, "--accept-quiet-time", status=75)
    plan = reader.on_host(old, "--yes")
    assert not re.search("A restart (would|may) change", plan), plan
    assert bool(re.search("WARNING: .*hand back", plan)) == isinstance(deployment, Sharded), plan
    old.wait_until_synced()


def check_template(reader, deployment, server):
    """The page's lines for a template are those that setup has added."""
    lines = reader.block("loadmodule").replace("/usr/lib/redis/modules", str(MODULE.parent))
    if not isinstance(deployment, Single):
        lines += reader.block("min-replicas-to-write")
    if isinstance(deployment, Sharded):
        lines += re.search(r"cluster also gets `(.*?)`", PAGES)[1]
    plan = reader.on_host(server, "setup\n")
    assert set(re.findall(r"(?m)^    (\w.*)", plan)) == set(lines.splitlines()), plan


def create_user(reader, server):
    _, *rules = reader.block("user jobs").split()
    rules = [rule.replace("PASSWORD", JOB_PASSWORD) for rule in rules]
    server.call("ACL", "SETUSER", *rules)
    server.add_line(" ".join(["user", *map(json.dumps, rules)]))


def remove(reader, deployment):
    """Follows install.md, from the replicas to the primary."""
    old = deployment.primary()
    for server in sorted(deployment.servers, key=lambda server: server is old):
        users = server.call("ACL", "USERS")
        plan = configure(reader.options, server, "remove")
        assert "min-replicas-to-write 1, in" in plan, plan
        assert not re.search("A restart (would|may) change", plan), plan
        if isinstance(deployment, Monitored):
            assert "NOT YET" in configure(reader.options, server, "remove", "--yes", status=1)
        if server is old and not is_plain(deployment):
            reader.type(old, guide.block("remove.md", "--without-module"))
        server.process.terminate()
        server.process.wait(120)
        configure(reader.options, server, "remove", "--yes")
        server.start_again()
        deployment.wait_for_replicas()
        assert "lock_version" not in server.info("everything")
        assert server.call("ACL", "USERS") == users
    assert has_data(deployment.primary())


def await_doctor(options, deployment, is_expected):
    outcomes = []

    def has_expected():
        outcomes.append(redis_lock(options, deployment, deployment.servers[0], "doctor"))
        return is_expected(*outcomes[-1])

    try:
        wait_until("the doctor's verdict", has_expected, interval=0.2)
    except TimeoutError:
        print(outcomes[-1][1])
        raise


def write_login(reader, lines):
    """Creates the job's file as the page says, and fills it in."""
    reader.shell(reader.block("install -m"))
    file = reader.deployment.home / "redis-lock.env"
    file.write_text(lines)
    assert file.stat().st_mode & 0o077 == 0


def run_job(reader, deployment):
    """The job has a Redis of its own, with another password."""
    if isinstance(deployment, Monitored):
        entries = deployment.sentinels
    elif isinstance(deployment, Sharded):
        entries = deployment.processes[-2:]
    else:
        entries = list(filter(is_primary, deployment.servers))
    urls = ",".join(f"redis://{entry}" for entry in entries)
    lines = reader.block("REDIS_LOCK_USER=").replace("redis://10.0.0.2:6379", urls)
    lines = guide.with_password(lines, JOB_PASSWORD)
    if isinstance(deployment, Monitored):
        lines += guide.with_password(reader.block("REDIS_LOCK_SENTINEL=main"), PASSWORD)
        lines += "REDIS_LOCK_SENTINEL_USER=jobs\n"
        for sentinel in entries:
            rules = documented_rules("job", on="Sentinel")
            sentinel.call("ACL", "SETUSER", "jobs", "on", f">{PASSWORD}", *rules)
    write_login(reader, lines)

    report = deployment.home / "report"
    report.write_text('#!/bin/sh\nredis-cli -u "$REDIS_URL" SET token "$LOCK_TOKEN"\n')
    report.chmod(0o755)
    with temporary(Server, modules=[]) as own:
        own.call("CONFIG", "SET", "requirepass", "own")
        crontab = {"REDIS_URL": f"redis://127.0.0.1:{own.port}", "REDISCLI_AUTH": "own"}
        reader.shell(reader.block("set -a"), program="sh", **crontab)
        assert own.call("GET", "token").isdigit()


def run_service(reader):
    """Does with the page's unit what systemd would. tests/host gives it to the real one."""
    unit = reader.shell("sudo() { cat; }\n" + reader.block("ExecStart="))
    settings = dict(re.findall(r"^(\w+)=(.*)", unit, re.M))
    folder, file = (shlex.quote(settings[name]) for name in ("WorkingDirectory", "EnvironmentFile"))
    return reader.shell(f"cd {folder} && set -a && . {file} && exec {settings['ExecStart']}")


def check_rules(server):
    """The page's user has the documented rules of the role `job`."""
    server.call("ACL", "SETUSER", "table", *documented_rules("job"))
    page, table = (server.call("ACL", "GETUSER", name)[5:10:2] for name in ("jobs", "table"))
    assert [set(rules.split()) for rules in page] == [set(rules.split()) for rules in table]
    server.call("ACL", "DELUSER", "table")


def restart_all(options, deployment, servers):
    """Everything was saved, and each server starts with it."""
    (primary,) = filter(is_primary, deployment.servers)
    for server in deployment.processes:
        if server is not primary:
            restart(server)
    # Its service manager has it back before anything replaces it.
    restart(primary)
    for server in servers:
        assert {b"jobs", b"shop"} <= set(server.call("ACL", "USERS"))
        assert server.info("persistence")["aof_enabled"] == "0"

    def is_only_quiet(_, output):
        """The primary's restart begins a quiet time."""
        lines = [line for line in output.splitlines() if re.match(r"[\d.]+:\d+: ", line)]
        return bool(lines) and all(
            re.search("Nothing is wrong|WARNING|[Qq]uiet|QUIET", line) for line in lines
        )

    await_doctor(options, deployment, is_only_quiet)
    assert is_primary(primary)
    assert has_data(primary)
    assert int(primary.info("lock")["lock_quiet_ms"]) > 0
    if not isinstance(deployment, Single):
        deployment.wait_for_replicas()


def end_quiet_times(options, deployment, servers):
    """No client has locked yet. A primary whose replicas return begins another quiet time."""

    def is_content(status, _):
        for server in filter(is_primary, servers):
            server.call("LOCK.QUIET", "END")
        return status == 0

    await_doctor(options, deployment, is_content)


def install(options, flavour, layout):
    with deployed(type(layout.__name__, (AsFound, layout), {}), flavour) as deployment:
        reader = Reader(options, deployment)
        servers = [server for server in deployment.processes if hasattr(server, "included")]
        replicated = [] if layout is Single else deployment.servers
        store_data(servers[0])

        with counting(deployment):
            read_plans(reader, deployment, servers)
            check_template(reader, deployment, servers[0])
            for server in servers:
                if server not in replicated:
                    reader.on_host(server, "--yes")
            if replicated:
                load_with_replicas(reader, deployment)
            for server in servers:
                rewrites = "user default" in (server.home / "server.conf").read_text()
                assert layout is Monitored or not rewrites, "something has sent CONFIG REWRITE"
                create_user(reader, server)
            end_quiet_times(options, deployment, servers)
            if layout is Sharded:
                hand_back(reader, deployment, servers[0])
            reader.on_host(servers[0], "redis-lock doctor")
            if replicated:
                reader.on_host(servers[0], "--dry-run")
            run_job(reader, deployment)
        check_rules(servers[0])
        restart_all(options, deployment, servers)
        if replicated:
            end_quiet_times(options, deployment, servers)
            with counting(deployment):
                remove(reader, deployment)
        return reader.executed


def primary_without_persistence(options, flavour):
    """Its restart would erase the replicas' data, so it hands over, and all roles are saved."""
    with deployed(type("Replicated", (AsFound, Replicated), {}), flavour) as deployment:
        reader = Reader(options, deployment)
        old, *replicas = deployment.servers
        old.call("CONFIG", "SET", "masterauth", PASSWORD, "save", "")
        old.add_line(f'masterauth {QUOTED}\nsave ""')
        store_data(old)
        for replica in replicas:
            reader.on_host(replica, "--yes")
            replica.wait_until_synced()
        plan = reader.on_host(old, "setup\n", status=1)
        assert re.search("NOT YET: .*run redis-lock failover.*delete the replicaof", plan), plan
        reader.on_host(old, "--accept-quiet-time", status=75)
        new = deployment.primary()
        deployment.wait_for_replicas()
        save_roles(reader, deployment, new)
        reader.on_host(old, "--yes")
        assert "but a restart" not in redis_lock(options, deployment, new, "doctor")[1]
        for server in deployment.servers:
            restart(server)
        deployment.wait_for_replicas()
        assert deployment.primary() is new
        assert has_data(new)


def hand_back_after_removal(options, flavour):
    with deployed(Sharded, flavour, lines=("save 3600 1",)) as deployment:
        reader, old = Reader(options, deployment), deployment.primary()
        store_data(old)
        reader.prologue = lambda: HOST + "export REDIS_LOCK_URL\n"
        assert "hand back: redis-lock failover --without" in configure(options, old, "remove")
        remove(reader, deployment)
        hand_back(reader, deployment, old, "--without-module")


def persistence_of_replicas(options, flavour):
    with deployed(type("Replicated", (AsFound, Replicated), {}), flavour) as deployment:
        _, first, second = deployment.servers
        first.call("CONFIG", "SET", "save", "")
        output = configure(options, first, "setup", "--yes", status=1)
        assert "this one has no persistence, while its primary has snapshots" in output, output
        first.call("CONFIG", "SET", "save", "3600 1")

        # The second replica gets the first one's limit without being told.
        configure(options, first, "setup", "--yes", "--max-ttl", "9s")
        restart(first)
        first.wait_until_synced()
        assert "max-ttl 9000\n" in configure(options, second, "setup")
        output = configure(options, second, "setup", "--max-ttl", "5s")
        assert f"lock.max-ttl is 5000 here and 9000 on {first}" in output, output


def install_with_tls(options, flavour):
    """The certificate has only a name, and the server asks its clients for theirs."""
    with deployed(type("Single", (AsFound, Single), {}), flavour) as deployment:
        (server,) = deployment.servers
        files, port = deployment.home / "tls", free_port()
        guide.make_tls_files(files, "localhost")
        server.add_line(f"tls-ca-cert-file {files}/ca.crt\ntls-cert-file {files}/client.crt")
        server.add_line(f"tls-key-file {files}/client.key\ntls-port {port}")
        restart(server)
        store_data(server)

        reader = TlsReader(options, deployment, port)
        # With this setting, setup prefers the port for TLS.
        server.add_line("tls-replication yes")
        output = reader.on_host(server, "--yes")
        assert f"localhost:{port} runs with" in output, output
        create_user(reader, server)
        server.call("LOCK.QUIET", "END")
        reader.on_host(server, "redis-lock doctor")
        assert "PONG" in reader.type(server, "redis-cli PING\n")
        # All scripts log in as this one does.
        output = reader.type(server, f"{runbook.SCRIPTS}/repair default-user\n", status=1)
        assert "the default user is on" in output, output
        assert has_data(server)

        login = reader.block("REDIS_LOCK_USER=")
        login = login.replace("redis://10.0.0.2:6379", f"rediss://localhost:{port}")
        login += reader.block("CACERT=/home").replace("/home/jobs", str(deployment.home))
        write_login(reader, guide.with_password(login, JOB_PASSWORD))
        report = deployment.home / "report"
        report.write_text('#!/bin/sh\nprintf %s "$LOCK_TOKEN"\n')
        report.chmod(0o755)
        assert reader.shell(reader.block("set -a"), program="sh").isdigit()
        server.call("DEL", "job:report")
        assert run_service(reader).isdigit()
        return reader.executed
