"""`redis-lock setup` on one server: the files that it edits, and the restarts that it refuses."""

import contextlib
import os
import re
import shutil
import subprocess

from host_shell import HostShell
from support import configure, has_data, store_data

from testkit import MODULE, ReplyError, Server, free_port, temporary, wait_until
from testkit.client import Client
from testkit.deployments import DURABLE, Installed

LIMITED = f"loadmodule {MODULE} max-ttl 60000"


@contextlib.contextmanager
def stock(flavour, *lines, kind=Installed, modules=()):
    with temporary(kind, *lines, flavour=flavour, modules=modules) as server:
        store_data(server)
        yield server


def restart(server):
    """As systemd does it: a server without snapshots saves nothing."""
    HostShell(None, server).service("restart")


def file_of(server):
    return server.home / "server.conf"


def edit(server, old, new):
    file_of(server).write_text(file_of(server).read_text().replace(old, new))


def apply(options, server, *arguments, **variables):
    """Returns the lines that were appended, and the output."""
    before = file_of(server).read_bytes()
    output = configure(options, server, "setup", "--yes", *arguments, **variables)
    after = file_of(server).read_bytes()
    assert after.startswith(before)
    return re.findall(r"^\w[^\r\n]*", after[len(before) :].decode(), re.M), output


def assert_refused(options, server, words, commands=("setup", "remove")):
    """The plan and `--yes` name the cause, and change nothing."""
    before = sorted(server.home.glob("*.bak")), file_of(server).read_bytes()
    for command in commands:
        for flags in ([], ["--yes"]):
            output = configure(options, server, command, *flags, status=1)
            assert re.search(f"^PROBLEM: .*{words}", output, re.M), output
    assert (sorted(server.home.glob("*.bak")), file_of(server).read_bytes()) == before
    return output


def assert_comes_back(options, server, **variables):
    apply(options, server, **variables)
    restart(server)
    assert has_data(server)
    assert "lock_version" in server.info("lock")


def a_crash_frees_no_lock(options, flavour):
    with stock(flavour) as server:
        before = file_of(server).read_bytes()
        assert LIMITED in configure(options, server, "setup")
        assert file_of(server).read_bytes() == before
        assert apply(options, server)[0] == [LIMITED, "tcp-keepalive 20"]
        added, output = apply(options, server)
        assert (added, "Restart the server" in output) == ([], True)
        assert "cmdstat_config|rewrite" not in server.info("commandstats")
        restart(server)
        assert "Restart" not in apply(options, server)[1]
        (backup,) = server.home.glob("*.bak")
        assert backup.read_bytes() == before

        server.call("LOCK.QUIET", "END")
        HostShell(options.program, server).follow("setup.md", "redis-lock doctor")
        assert server.call("LOCK.ACQUIRE", "order", "alice", 60000) > 0
        server.crash()
        server.start_again()
        assert has_data(server)
        assert int(server.info("lock")["lock_quiet_ms"]) > 60000
        # The rival gets nil if the grant has reached the journal, and otherwise an error.
        try:
            assert server.call("LOCK.ACQUIRE", "order", "bob", 60000) is None
        except ReplyError as error:
            assert str(error).startswith("QUIET"), error

        # No `user default` line has appeared, so a password that is added later counts.
        server.add_line("requirepass later")
        server.password = "later"
        restart(server)
        with contextlib.closing(Client(server.port)) as client, contextlib.suppress(ReplyError):
            raise AssertionError(f"the server is open: {client.call('PING')}")


def files_keep_their_form(options, flavour):
    for make_link in (os.symlink, os.link):
        with stock(flavour, "requirepass 'hush hush'") as server:
            real = server.home / "real" / "file"
            real.parent.mkdir()
            (real.parent / "more.conf").write_text("'TCP-Keepalive' 77")
            text = file_of(server).read_text() + f'Include "{real.parent}/m*"\n# no newline'
            real.write_bytes(text.replace("\n", "\r\n").encode())
            real.chmod(0o640)
            if os.getuid() == 0:
                os.chown(real, 4711, 4712)
            file_of(server).unlink()
            make_link(real, file_of(server))
            restart(server)

            added, output = apply(options, server, "--max-ttl", "5s")
            assert added == [f"loadmodule {MODULE} max-ttl 5000"]
            assert "hush" not in output
            assert real.samefile(file_of(server))
            assert real.read_bytes().count(b"\n") == real.read_bytes().count(b"\r\n")
            (backup,) = server.home.rglob("*.bak")
            for path in (real, backup):
                owner = (4711, 4712) if os.getuid() == 0 else (os.getuid(), os.getgid())
                status = path.stat()
                assert (status.st_mode & 0o777, status.st_uid, status.st_gid) == (0o640, *owner)
            restart(server)
            assert server.call("CONFIG", "GET", "lock.max-ttl")[1] == b"5000"


def adds_only_what_is_missing(options, flavour):
    keep = "tcp-keepalive 60"
    for lines, modules, expected in (
        ([], [MODULE], ["lock.max-ttl 60000"]),
        (["lock.max-ttl 9000"], [MODULE], []),
        (DURABLE, [MODULE], []),
        ([*DURABLE, "lock.max-ttl 0"], [MODULE], []),
        (DURABLE, [], [f"loadmodule {MODULE}"]),
        (["appendonly yes"], [], [LIMITED]),
        ([*DURABLE, 'rename-command CONFIG ""'], [], [LIMITED]),
        (['rename-command CONFIG ""'], [], [LIMITED]),
    ):
        with stock(flavour, keep, *lines, modules=modules) as server:
            added, output = apply(options, server)
            assert added == expected, (lines, output)
            assert ("outlast" in output) == (expected == ["lock.max-ttl 60000"]), output
            restart(server)
            assert has_data(server)

    with stock(flavour, keep, "enable-module-command yes", "timeout 300") as server:
        server.call("MODULE", "LOAD", MODULE, "max-ttl", 7000)
        added, output = apply(options, server)
        assert added == [f"loadmodule {MODULE} max-ttl 7000"]
        assert "timeout 0" in output

    # The server has overwritten its command line, so only the module knows that it is there.
    with stock(flavour, keep) as server:
        server.options = ["--loadmodule", MODULE]
        restart(server)
        assert apply(options, server)[0] == ["lock.max-ttl 60000"]
        restart(server)


class WithAdmin(Installed):
    def connect(self):
        client = Client(self.port)
        client.call("AUTH admin secret")
        return client


class OnSocket(Installed):
    def connect(self):
        return Client(self.home / "socket")


def logins(options, flavour):
    users = ("user default off", "user admin on >secret ~* &* +@all")
    with stock(flavour, *users, kind=WithAdmin) as server:
        assert "REDIS_LOCK_AUTH" in configure(options, server, "setup", status=77)
        configure(options, server, "setup", "--user", "admin")
        server.call("CONFIG", "REWRITE")
        configure(options, server, "setup", "--user", "admin", status=77)
        assert_comes_back(options, server, REDIS_LOCK_USER="admin", REDIS_LOCK_AUTH="secret")

    with stock(flavour, "port 0", "unixsocket socket", kind=OnSocket) as server:
        assert_comes_back(options, server)

    with stock(flavour) as server, stock(flavour) as other:
        output = configure(options, server, "setup", "--yes", "-p", other.port, status=1)
        assert f"was started with {file_of(other)}" in output, output
        output = configure(options, None, "setup", "-p", other.port)
        assert f"Append to {file_of(other)}" in output, output
        server.crash()
        assert "need the running server" in configure(options, server, "setup", status=69)


def unsafe_restarts(options, flavour):
    """Each refusal's remedy is applied, and the restart then keeps the data."""
    with stock(flavour, 'save ""') as server:
        output = assert_refused(options, server, "neither snapshots")
        command, line = re.search(r'send (.*) "3600 1", and append (.*) to the', output).groups()
        server.call(*command.split(), "3600 1")
        assert f"by {line}. " in assert_refused(options, server, "would not after this restart")
        server.add_line(line)
        server.call("CONFIG", "SET", "shutdown-on-sigterm", "nosave")
        assert_refused(options, server, "CONFIG SET shutdown-on-sigterm default")
        server.call("CONFIG", "SET", "shutdown-on-sigterm", "default")
        assert_comes_back(options, server)

    with stock(flavour, 'save ""', 'rename-command CONFIG ""') as server:
        output = assert_refused(options, server, "SHUTDOWN SAVE")
        server.add_line(re.search(r"append (.*) to the file", output)[1])
        assert "Stop the server with SHUTDOWN SAVE" in apply(options, server)[1]
        server.shut_down(save=True)
        server.start_again()
        assert has_data(server)

    with stock(flavour, 'save ""') as server:
        assert apply(options, server, "--force")[0] == [LIMITED, "tcp-keepalive 20"]

    with stock(flavour, "rdb-key-save-delay 1000000") as server:
        server.call("CONFIG", "SET", "appendonly", "yes")
        server.add_line("appendonly yes")
        assert_refused(options, server, "not complete")
        server.call("CONFIG", "SET", "appendonly", "no")

    for line, words in (
        ("appendonly yes", "appendonly differs"),
        ("dbfilename other.rdb", "dbfilename differs"),
        ("dir /", "dir differs"),
        ("databases 1", "databases differs"),
    ):
        with stock(flavour) as server:
            server.add_line(line)
            remedy = re.search(r"line in \S+ by (.*?)\. ", assert_refused(options, server, words))
            edit(server, line, remedy[1])
            assert_comes_back(options, server)

    with stock(flavour) as server:
        for line, words in (
            (f"slaveof 127.0.0.1 {free_port()}", "would make it a replica"),
            ("requirepass unread", "these users.*: default"),
            ("user new on nopass", "these users.*: new"),
            ("include nowhere.conf", "nowhere.conf"),
        ):
            server.add_line(line)
            assert "unread" not in assert_refused(options, server, words)
            edit(server, line, "")
        server.call("ACL", "SETUSER", "shop", "on", ">shop", "~shop:*", "+get")
        assert_refused(options, server, "these users.*: shop")
        server.add_line(server.call("ACL", "LIST")[-1].decode())
        assert "may have rights" not in configure(options, server, "setup")
        server.call("ACL", "SETUSER", "shop", "+set")
        assert "may have rights that are not saved: shop" in configure(options, server, "setup")


def doubtful_snapshots(options, flavour):
    for line, change in (
        ("shutdown-on-sigterm now nosave", "default"),
        ('save ""\nshutdown-on-sigterm default', "save"),
    ):
        with stock(flavour, line) as server:
            server.call("CONFIG", "SET", "shutdown-on-sigterm", change)
            output = assert_refused(options, server, "would not after this restart")
            edit(server, line.splitlines()[-1], re.search(r"line in \S+ by (.*?)\. ", output)[1])
            assert_comes_back(options, server)
            server.call("SET", "later", 1)
            restart(server)
            assert server.call("GET", "later") == b"1"

    with stock(flavour, "shutdown-on-sigint nosave") as server:
        assert "Stop it with SIGTERM" in configure(options, server, "setup")
        assert_comes_back(options, server)
        server.add_line("preload-file rdb:/backup.rdb")
        assert "With preload-file" in configure(options, server, "setup")

    with stock(flavour) as server:
        (server.home / "dump.rdb").mkdir()
        assert "Send BGSAVE" in configure(options, server, "setup")
        server.call("BGSAVE")
        wait_until("it fails", lambda: "err" in server.info("persistence").values())
        assert_refused(options, server, "last snapshot failed")
        (server.home / "dump.rdb").rmdir()
        server.call("SAVE")
        assert not re.search("BGSAVE|SIGINT|preload", configure(options, server, "setup"))
        assert_comes_back(options, server)


def no_wildcard_includes_a_backup(options, flavour):
    with stock(flavour) as server:
        (server.home / "server.conf.local").touch()
        server.add_line(f"include {file_of(server)}.*")
        assert_comes_back(options, server)


def doctor_warns_of_a_relative_dir(options, flavour):
    for line in ("", "dir ./"):
        with stock(flavour, *DURABLE, line, modules=[MODULE]) as server:
            shell = HostShell(options.program, server)
            output = shell.follow("setup.md", "redis-lock doctor")
            assert "provided that the server restarts with the same dir" in output, output
            assert "Sentinel" not in output, output
            edit(server, "dir ./", "")
            server.add_line(re.search("WARNING: .* make (dir .*) the only", output)[1])
            restart(server)
            assert has_data(server)
            output = shell.follow("setup.md", "redis-lock doctor")
            assert "keeps one holder. " in output, output
            assert "absolute dir" not in output, output


class StartedByHand(Server):
    files = ()

    def _arguments(self):
        return [*self.files, *super()._arguments()]


def doctor_warns_of_a_missing_dir_without_a_configuration_file(options, flavour):
    def doctor(server):
        command = [options.program, "doctor", "--url", f"redis://127.0.0.1:{server.port}"]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def assert_content_after_a_crash(server):
        server.crash()
        server.start_again()
        assert has_data(server)
        output = doctor(server)
        assert "keeps one holder. " in output, output
        assert "absolute dir" not in output, output

    durable = ("--appendonly", "yes", "--appendfsync", "always")
    with temporary(StartedByHand, *durable, flavour=flavour) as server:
        store_data(server)
        output = doctor(server)
        assert "provided that the server restarts with the same dir" in output, output
        file_of(server).write_text(re.search(r"has the line (dir .*)\.", output)[1])
        server.files = [file_of(server)]
        assert_content_after_a_crash(server)
        server.files = []
        server.settings += ("--dir", server.home, "--set-proc-title", "no")
        assert_content_after_a_crash(server)


def unsaved_role(options, flavour):
    with stock(flavour) as primary, stock(flavour) as server:
        server.call("REPLICAOF", "127.0.0.1", primary.port)
        output = assert_refused(options, server, "is a replica of")
        server.add_line(re.search(r"Append (replicaof .*?) to", output)[1])
        assert "PROBLEM" not in configure(options, server, "remove")


def one_replica_without_a_failover(options, flavour):
    with stock(flavour, 'rename-command FAILOVER ""', "repl-diskless-sync-delay 0") as primary:
        line = f"replicaof 127.0.0.1 {primary.port}"
        with temporary(Installed, line, flavour=flavour, modules=()) as replica:
            replica.wait_until_synced()
            primary.call("CONFIG", "SET", "save", "")
            output = configure(options, primary, "setup", status=1)
            assert "set this server up last, with --force" in output, output
            primary.call("CONFIG", "SET", "save", "3600 1 300 100 60 10000")
            assert "--force" not in configure(options, primary, "setup")
            for server in (replica, primary):
                for output in (configure(options, server, "setup"), apply(options, server)[1]):
                    last_line = output.splitlines()[-1]
                    assert re.search("only one replica.*advise against.*all writes", last_line)
                    assert re.search("second replica.*for locks alone", last_line)
                    assert "setup --best-effort" in last_line
                restart(server)
                replica.wait_until_synced()
            assert has_data(primary)
            assert has_data(replica)
            _, output = HostShell(options.program, primary).run("redis-lock doctor")
            assert f"{primary}: WARNING: This primary has only one replica" in output, output

            # The line that `remove` names is all that still stops writes.
            replica.crash()
            output = configure(options, primary, "remove", "--yes")
            named = re.search(r"refuses ALL writes.*delete this line.*\n +(.*), in (.*)", output)
            assert named[2] == str(file_of(primary))
            restart(primary)
            with contextlib.suppress(ReplyError):
                raise AssertionError(f"remove has deleted more: {primary.call('SET', 'a', 1)}")
            edit(primary, named[1], "")
            restart(primary)
            assert primary.call("SET", "a", 1) == b"OK"


def unfit_servers(options, flavour):
    with stock(flavour, "maxmemory 1gb", "maxmemory-policy allkeys-lru") as server:
        assert_refused(options, server, "evicts keys", ["setup"])
        server.call("CONFIG", "SET", "maxmemory-policy", "noeviction")
        assert_refused(options, server, "evicts keys", ["setup"])
        server.add_line("maxmemory-policy noeviction")

        coordinator = MODULE.with_name("libredis_quorum.so")
        configure(options, server, "setup", "--module", coordinator, status=64)
        module = server.home / MODULE.name
        output = configure(options, server, "setup", "--module", module, status=1)
        assert "There is no module" in output, output
        shutil.copyfile(MODULE, module)
        output = configure(options, server, "setup", "--module", module, status=1)
        assert "not executable" in output, output
        assert_comes_back(options, server)

    with stock(flavour, "lock.max-ttl 0", modules=[MODULE]) as server:
        assert_refused(options, server, "max-ttl is 0", ["setup"])


def shared_files(options, flavour):
    with stock(flavour) as first, stock(flavour) as second:
        text = f"include {file_of(first)}\nport {second.port}\ndir {second.home}\n"
        file_of(second).write_text(text)
        restart(second)
        assert_refused(options, first, "also reads", ["setup"])
        # A file that no server runs with is only named, as is Redis 8's redis-full.conf.
        HostShell(None, second).service("stop")
        (first.home / "orders.conf").write_text(text)
        (first.home / "full.conf").write_text("include server.conf\n")
        output = apply(options, first)[1]
        assert len(re.findall("(?m)^WARNING: .*(orders|full).conf also reads", output)) == 2, output
        # The first server is stopped for its removal, and then has no process to start from.
        second.start_again()
        HostShell(None, first).service("stop")
        assert_refused(options, first, "orders.conf also reads", ["remove"])

    with stock(flavour) as first, stock(flavour, f"dir {first.home}") as second:
        assert "also works in" in configure(options, first, "setup")
        (first.home / "orders.conf").symlink_to(file_of(second))
        assert_refused(options, first, "also uses .*dump.rdb")
        # As with Debian's instances, a folder may be shared if the files are not.
        second.add_line("dbfilename orders.rdb")
        assert "also" not in configure(options, first, "setup")


def doctor_finds_leftovers(options, flavour):
    """What CONFIG REWRITE leaves behind, and an append-only file that was switched off."""

    def warnings(server):
        login = f"REDIS_LOCK_AUTH={server.password or ''} "
        status, output = HostShell(options.program, server).run(login + "redis-lock doctor")
        assert status == 0, output
        return " ".join(re.findall("WARNING.*", output))

    for old, effect in (("", "needs no password"), ("old", "has another password")):
        lines = [f"requirepass {old}"] * bool(old)
        with stock(flavour, *DURABLE, *lines, modules=[MODULE]) as server:
            server.call("CONFIG", "REWRITE")
            assert "requirepass" not in warnings(server)
            server.add_line("requirepass new")
            restart(server)
            assert effect in warnings(server)
            text = re.sub(
                r"(?m)^(user default .*)(nopass|#\w+)", r"\1>new", file_of(server).read_text()
            )
            file_of(server).write_text(text)
            server.password = "new"
            restart(server)
            assert "requirepass" not in warnings(server)

    with stock(flavour, *DURABLE, modules=[MODULE]) as server:
        (server.home / "users.acl").write_text("")
        server.add_line("aclfile users.acl\nrequirepass new")
        restart(server)
        line = re.search(r"add (user default .*) to that file", warnings(server))[1]
        (server.home / "users.acl").write_text(line.replace("PASSWORD", "new"))
        server.password = "new"
        restart(server)
        assert "requirepass" not in warnings(server)

    with stock(flavour, *DURABLE, "lock.max-ttl 1000", modules=[MODULE]) as server:
        server.call("CONFIG", "SET", "appendonly", "no")
        server.add_line("appendonly no")
        server.call("LOCK.QUIET", "END")
        assert "appendonly.aof.manifest exists" in warnings(server)
        (server.home / "appendonlydir").rename(server.home / "outdated")
        assert "exists" not in warnings(server)
