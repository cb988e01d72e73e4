"""Follows docs/setup.md and jobs.md, host by host, on servers with data and passwords."""

import contextlib
import os
import re
import shlex
import subprocess
import threading

from support import SUDO, deployed, has_data, is_primary, redis_lock, store_data

from testkit import ROOT, ReplyError, Server, free_port, guide, temporary, wait_until
from testkit.access import documented_rules
from testkit.deployments import SENTINEL_PASSWORD, Monitored, Sharded, Single

# It has to survive the page's commands and the configuration file's quoting.
PASSWORD = 'a "b" \\c $d \'e'
QUOTED = '"' + PASSWORD.replace("\\", "\\\\").replace('"', '\\"') + '"'
PACKAGED = "/usr/lib/redis/modules/libredis_lock.so"
JOB_PASSWORD = PASSWORD + " `f` & \\"
INCLUDED_TIMEOUT = "timeout 300\n"
INCLUDED_USER = "user shop on >shop ~* +@all\n"

PAGES = "".join((ROOT / "docs" / page).read_text() for page in ("setup.md", "jobs.md"))
# The stop hook needs systemd, so tests/host runs that step.
PAGES = re.sub(r"^## 6\. Enable the stop hook.*?^Next:", "", PAGES, flags=re.M | re.S)
BLOCKS = re.findall(r"^```bash\n(.*?)^```", PAGES, re.M | re.S)

# The commands of a host, whose server has another port and no service.
HOST = """
redis-cli() { command redis-cli -p "$PORT" "$@"; }
redis-lock() { "$PROGRAM" -p "$PORT" "$@"; }
"""


class AsFound:
    """One password for everything on the servers, which only the replicas know as masterauth.

    The application's user is in an included file, which CONFIG REWRITE would repeat.
    """

    def _start_protected(self, *lines, **_):
        included = self.home / f"included-{len(self.processes)}.conf"
        included.write_text(f"maxmemory 1gb\n{INCLUDED_TIMEOUT}{INCLUDED_USER}")
        is_replica = any(line.startswith("replicaof") for line in lines)
        is_replica |= isinstance(self, Sharded) and len(self.processes) in (1, 2)
        server = self._start(
            f"include {included}",
            f"requirepass {QUOTED}",
            "repl-diskless-sync-delay 0",
            "maxmemory-policy allkeys-lru",
            'save ""',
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
        return SUDO + HOST + self.logins()

    def on_host(self, server, *words, typed="", replace=("", "")):
        """Runs the block with these words in a shell on the host of this server."""
        text = self.block(*words).replace(*replace)
        text = text.replace("/etc/redis/redis.conf", str(server.home / "server.conf"))
        text = text.replace(PACKAGED, str(self.deployment.module))
        before, *after = text.split("sudo systemctl restart redis-server\n")
        output = ""
        for part in (before, *after):
            if part is not before:
                restart(server)
            output += self.shell(
                f"set -e\n{self.prologue()}{part}",
                f"{PASSWORD}\n{SENTINEL_PASSWORD}\n{typed}\n",
                PORT=str(server.port),
                PROGRAM=str(self.options.program),
            )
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
            raise RuntimeError(f"this failed:\n{script}\n{done.stdout}{done.stderr}")
        return done.stdout


class TlsReader(Reader):
    """Gives the commands no options: the page's block for TLS has to be enough."""

    def __init__(self, options, deployment, port):
        super().__init__(options, deployment)
        self.port = port

    def prologue(self):
        tls = self.block("rediss://").replace("6379", str(self.port))
        return SUDO + "hostname() { echo localhost; }\n" + self.logins() + tls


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
    server.included.write_text(server.included.read_text().replace(INCLUDED_USER, ""))
    server.add_line(INCLUDED_USER)


def load_with_replicas(reader, deployment):
    old, *replicas = deployment.servers
    for replica in replicas:
        reader.on_host(replica, "master_link_status")
    reader.on_host(old, "CONFIG SET masterauth")
    output = reader.on_host(old, "failover --no-rewrite")
    host, port = re.search(r"(\S+):(\d+) is the primary", output).groups()
    if not isinstance(deployment, Sharded):
        reader.on_host(old, "replicaof", replace=("10.0.0.2 6379", f"{host} {port}"))
    reader.on_host(old, "master_link_status")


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


def save(reader, deployment, servers, forgetful):
    """The reader has overlooked the included user of one server, until the doctor names it."""

    if forgetful:
        await_doctor(reader.options, deployment, lambda status, _: status == 0)
        before = (forgetful.home / "server.conf").read_text()
        output = reader.on_host(servers[0], "redis-lock doctor\n")
        assert f"{forgetful}: WARNING: CONFIG REWRITE would keep" in output, output
        with contextlib.suppress(RuntimeError):
            reader.on_host(forgetful, "CONFIG REWRITE")
        assert (forgetful.home / "server.conf").read_text() == before
        move_user(forgetful)
    await_doctor(reader.options, deployment, lambda status, _: status == 0)
    for server in servers:
        reader.on_host(server, "CONFIG REWRITE")
    # CONFIG REWRITE adds no line for a default, so the included file still decides.
    output = reader.on_host(servers[-1], "redis-lock doctor\n")
    assert "would undo these settings: timeout 0." in output, output
    for server in servers:
        server.included.write_text(server.included.read_text().replace(INCLUDED_TIMEOUT, ""))
    output = reader.on_host(servers[-1], "redis-lock doctor\n")
    assert "restart" not in "".join(re.findall("WARNING.*", output)), output


def run_job(reader, deployment):
    """The job has a Redis of its own, with another password."""
    if isinstance(deployment, Monitored):
        entries = deployment.sentinels
    elif isinstance(deployment, Sharded):
        entries = deployment.processes[-2:]
    else:
        entries = list(filter(is_primary, deployment.servers))
    urls = ",".join(f"redis://{entry}" for entry in entries)
    block = reader.block("REDIS_LOCK_USER=").replace("redis://10.0.0.2:6379", urls)
    if isinstance(deployment, Monitored):
        block += reader.block("REDIS_LOCK_SENTINEL=main")
    reader.shell(block, f"{JOB_PASSWORD}\n{PASSWORD}\n")
    file = deployment.home / "redis-lock.env"
    assert file.stat().st_mode & 0o077 == 0
    if isinstance(deployment, Monitored):
        for sentinel in entries:
            rules = documented_rules("job", on="Sentinel")
            sentinel.call("ACL", "SETUSER", "jobs", "on", f">{PASSWORD}", *rules)
        file.write_text(file.read_text() + "REDIS_LOCK_SENTINEL_USER=jobs\n")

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
    """The page's user has the rules of the table."""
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
    primary.crash()
    primary.start_again()
    for server in servers:
        # With replicas, a sync for each write would be a price for nothing.
        has_replicas = server in deployment.servers and not isinstance(deployment, Single)
        expected = b"everysec" if has_replicas else b"always"
        assert server.call("CONFIG", "GET", "appendfsync")[1] == expected
        assert {b"jobs", b"shop"} <= set(server.call("ACL", "USERS"))
        assert server.call("CONFIG", "GET", "maxmemory-policy")[1] == b"noeviction"
        assert server.call("CONFIG", "GET", "timeout")[1] == b"0"

    def is_only_quiet(_, output):
        """The primary's restart begins a quiet time."""
        lines = [line for line in output.splitlines() if re.match(r"[\d.]+:\d+: ", line)]
        return "would start again" in output and all(
            re.search("Nothing is wrong|WARNING|[Qq]uiet|QUIET", line) for line in lines
        )

    await_doctor(options, deployment, is_only_quiet)
    assert is_primary(primary)
    assert has_data(primary)
    if not isinstance(deployment, Single):
        deployment.wait_for_replicas()


def install(options, flavour, layout):
    with deployed(type(layout.__name__, (AsFound, layout), {}), flavour) as deployment:
        reader = Reader(options, deployment)
        servers = [server for server in deployment.processes if hasattr(server, "included")]
        replicated = [] if layout is Single else deployment.servers
        store_data(servers[0])
        # Sentinel rewrites the files without asking, so there step 1 is the only protection.
        forgetful = None if layout is Monitored else servers[0]
        for server in servers:
            if server is not forgetful:
                move_user(server)
            if layout is Sharded:
                reader.on_host(server, "replica-migration")

        with counting(deployment):
            for server in servers:
                reader.on_host(server, "CONFIG SET appendonly")
                if server not in replicated:
                    reader.on_host(server, "grep PONG")
            if replicated:
                load_with_replicas(reader, deployment)
            for server in servers:
                reader.on_host(server, "noeviction")
                if server in replicated:
                    reader.on_host(server, "lock.max-ttl")
                reader.on_host(server, "ACL SETUSER", typed=JOB_PASSWORD)
            save(reader, deployment, servers, forgetful)
            if replicated:
                reader.on_host(servers[0], "--dry-run")
            run_job(reader, deployment)
        check_rules(servers[0])
        restart_all(options, deployment, servers)
        return reader.executed


def install_with_tls(options, flavour):
    """The certificate has only a name, and the server asks its clients for theirs."""
    with deployed(type("Single", (AsFound, Single), {}), flavour) as deployment:
        (server,) = deployment.servers
        files, port = deployment.home / "tls", free_port()
        guide.make_tls_files(files, "localhost")
        move_user(server)
        server.add_line(f"tls-ca-cert-file {files}/ca.crt\ntls-cert-file {files}/client.crt")
        server.add_line(f"tls-key-file {files}/client.key\ntls-port {port}")
        restart(server)
        store_data(server)

        reader = TlsReader(options, deployment, port)
        for words in ("CONFIG SET appendonly", "grep PONG", "noeviction", "ACL SETUSER"):
            reader.on_host(server, words, typed=JOB_PASSWORD)
        reader.on_host(server, "CONFIG REWRITE")
        assert has_data(server)

        login = reader.block("REDIS_LOCK_USER=")
        login = login.replace("redis://10.0.0.2:6379", f"rediss://localhost:{port}")
        reader.shell(login + reader.block("CACERT=$HOME"), f"{JOB_PASSWORD}\n")
        report = deployment.home / "report"
        report.write_text('#!/bin/sh\nprintf %s "$LOCK_TOKEN"\n')
        report.chmod(0o755)
        assert reader.shell(reader.block("set -a"), program="sh").isdigit()
        server.call("DEL", "job:report")
        assert run_service(reader).isdigit()
        return reader.executed
