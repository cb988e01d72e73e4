"""Follows the steps for the append-only file, and their remedies where it can lose data."""

import contextlib
import itertools
from unittest import SkipTest

from host_shell import HostShell

from testkit import MODULE, guide, temporary, wait_until
from testkit.client import Client
from testkit.deployments import DURABLE, Installed, user_line

OBJECTION = "Do not restart this server"
DATABASES = (0, 1, 9)
WRITES = (
    "redis.call('SET', KEYS[1], 'paid', 'EX', 9999) return redis.call('RPUSH', 'orders', KEYS[1])"
)
READS = {
    b"string": "GET {}",
    b"list": "LRANGE {} 0 -1",
    b"hash": "HGETALL {}",
    b"zset": "ZRANGE {} 0 -1 WITHSCORES",
    b"stream": "XRANGE {} - +",
}
BATCHES = itertools.count()


class WithAdmin(Installed):
    def connect(self):
        client = Client(self.port)
        client.call("AUTH admin admin")
        return client


@contextlib.contextmanager
def host(options, flavour, *lines, modules=(MODULE,)):
    admin = "user admin on >admin ~* &* +@all"
    with temporary(WithAdmin, admin, 'save ""', *lines, flavour=flavour, modules=modules) as server:
        yield HostShell(options.program, server, "admin")


def write(shell):
    """Adds new data to each database by a transaction, a script and a function."""
    name = f"batch{next(BATCHES)}"
    library = f"#!lua name={name}\nredis.register_function('{name}', function(KEYS) {WRITES} end)"
    with contextlib.closing(shell.server.connect()) as client:
        client.call(["FUNCTION", "LOAD", library])
        for database in DATABASES:
            client.call(f"SELECT {database}")
            client.call(["EVAL", WRITES, "1", f"script:{name}"])
            client.call(f"FCALL {name} 1 function:{name}")
            client.call("MULTI")
            client.call(f"HSET carts {name} books")
            client.call(f"ZADD scores 1 {name}")
            client.call(f"XADD events * name {name}")
            client.call("SELECT 1")
            client.call(f"RPUSH audit {name}")
            client.call("EXEC")
    return contents(shell)


def contents(shell):
    """Every function, and every key with its value and expiry."""
    with contextlib.closing(shell.server.connect()) as client:
        found = {"functions": sorted(map(str, client.call("FUNCTION LIST WITHCODE")))}
        for database in DATABASES:
            client.call(f"SELECT {database}")
            for key in map(bytes.decode, client.call("KEYS *")):
                value = client.call(READS[client.call(f"TYPE {key}")].format(key))
                found[database, key] = value, client.call(f"PEXPIRETIME {key}")
    return found


def assert_refused(shell, words, prologue=""):
    """The check names the cause, and changes nothing."""

    def state():
        return shell.config.read_text(), shell.server.info("persistence")["aof_enabled"]

    before = state()
    status, output = shell.check_before_file(prologue)
    assert status != 0, output
    assert words in output, output
    assert state() == before


def doctor(shell, expected_status):
    status, output = shell.run("redis-lock doctor")
    assert status == expected_status, output
    assert (OBJECTION in output) == bool(status), output
    assert output.endswith("1 problem found.\n" if status else "0 problems found.\n"), output
    return output


def assert_survives_restart(shell):
    data = write(shell)
    shell.service("restart")
    assert contents(shell) == data


def rewrite_file(shell):
    shell.server.call("BGREWRITEAOF")
    wait_until(
        "the rewrite has finished",
        lambda: shell.server.info("persistence")["aof_rewrite_in_progress"] == "0",
    )


def give_rights(shell):
    shell.follow("operations.md", "repair default-user")


def switch_file_off(shell):
    shell.follow("operations.md", "repair append-only-off")


def move_to_own_folder(shell, name):
    shell.follow("operations.md", "repair own-files", replace=("orders", name))


def separate(*shells):
    """Applies the remedy for a shared folder, while applications write between its steps."""
    for shell in shells:
        switch_file_off(shell)
    for number, shell in enumerate(shells):
        data = write(shell)
        move_to_own_folder(shell, str(number))
        assert contents(shell) == data
        shell.switch_file_on()


def whole_life(options, flavour):
    """Set-up, a restart, the upgrade and removal, on two hardened servers in one folder."""
    lines = ("user default off", 'rename-command FLUSHALL ""')
    with (
        host(options, flavour, *lines, "dbfilename dump-0.rdb", modules=[]) as first,
        host(options, flavour, *lines, f'dir "{first.server.home}"', modules=[]) as second,
    ):
        shells = (first, second)
        for shell in shells:
            write(shell)
            assert_refused(shell, "also keeps its files in")
            give_rights(shell)
            shell.install(options.last / MODULE.name)
        separate(*shells)
        for step in (
            lambda shell: shell.sync_every_write(),
            lambda shell: shell.follow("setup.md", "setup --yes"),
            lambda shell: shell.server.add_line(guide.block("setup.md", "user jobs")),
            lambda shell: shell.service("restart"),
            lambda shell: shell.install(),
            lambda shell: shell.follow("upgrade.md", "systemctl restart", "redis-cli INFO lock"),
            lambda shell: doctor(shell, 0),
            lambda shell: shell.follow("remove.md", "remove --yes"),
        ):
            data = list(map(write, shells))
            for shell in shells:
                step(shell)
            assert list(map(contents, shells)) == data
        assert "lock_version" not in first.server.info("everything")


def verdicts_match_restarts(options, flavour):
    """The check and the doctor object exactly if this version then loses data."""
    for rules in (
        "off",
        "off ~* +@all",
        "off ~* +@write",
        "on nopass ~* +@read",
        "on >secret ~script:* +@all",
        "on >secret ~* +@all -xadd",
        "on >secret ~* +@all -@dangerous",
    ):
        users = (f"user default {rules}", user_line("operator", "operator"))
        with host(options, flavour, *DURABLE, *users) as shell:
            data = write(shell)
            operator = HostShell(options.program, shell.server, "operator")
            verdict, advice = operator.run("redis-lock doctor")
            refusal, _ = shell.check_before_file()
            shell.service("restart")
            has_lost = int(contents(shell) != data)
            assert (verdict, refusal) == (has_lost, has_lost), (rules, advice)


def need_affected_server(shell):
    fields = shell.server.info("server")
    version = tuple(map(int, fields["redis_version"].split(".")))
    if version >= (8, 6):
        raise SkipTest("a server that replays its AOF as the default user")


def repair_default_user(options, flavour):
    for has_acl_file in (False, True):
        with host(options, flavour, *DURABLE, "user default off") as shell:
            need_affected_server(shell)
            if has_acl_file:
                users = shell.server.home / "users.acl"
                users.write_bytes(b"\n".join(shell.server.call("ACL", "LIST")))
                shell.config.write_text(shell.config.read_text().replace("\nuser ", "\n# user "))
                shell.server.add_line(f"aclfile {users.name}")
                shell.service("restart")
            write(shell)
            advice = doctor(shell, 1)
            assert "ACL SETUSER default ~* &* +@all" in advice, advice
            assert "two holders are possible" in advice, advice
            assert "would start again" not in advice, advice
            status, output = shell.run("redis-lock remove --yes")
            assert (status, f"PROBLEM: {OBJECTION}" in output) == (1, True), output

            shell.server.call("ACL", "SETUSER", "few", "on", ">few", "+@all", "-acl")
            few = HostShell(options.program, shell.server, "few")
            assert "WARNING: Cannot check whether it can replay" in doctor(few, 0)
            assert_refused(few, "Cannot check whether it can replay")

            shell.server.call("ACL", "SETUSER", "default", "~*", "&*", "+@all")
            assert_refused(shell, "not saved")
            give_rights(shell)
            doctor(shell, 0)
            assert_survives_restart(shell)
            assert "NOAUTH" in HostShell(options.program, shell.server).run("redis-cli GET a")[1]


def repair_after_lossy_restart(options, flavour):
    with host(options, flavour, *DURABLE, "user default off") as shell:
        write(shell)
        shell.service("restart")
        write(shell)
        give_rights(shell)
        rewrite_file(shell)
        assert_survives_restart(shell)


def unsaved_rights_with_dir_on_command_line(options, flavour):
    """A relative aclfile is in the server's real folder, and not in the one that its file names."""
    with host(options, flavour, *DURABLE) as shell:
        need_affected_server(shell)
        folder = shell.server.home / "instance"
        folder.mkdir()
        (folder / "users.acl").write_text("user default off\nuser admin on >admin ~* &* +@all\n")
        shell.config.write_text(shell.config.read_text().replace("\nuser ", "\n# user "))
        shell.server.add_line(f'dir "{shell.server.home}"\naclfile users.acl')
        shell.server.options = ["--dir", str(folder)]
        shell.service("restart")
        shell.server.call("ACL", "SETUSER", "default", "~*", "&*", "+@all")
        write(shell)
        assert "not saved" in doctor(shell, 1)


def unsaved_rights_in_included_file(options, flavour):
    line = "'User' 'default' off ~* +@read"
    with host(options, flavour, *DURABLE) as shell:
        need_affected_server(shell)
        included = shell.server.home / "users.conf"
        included.write_text(line)
        shell.server.add_line(f'include "{included}"')
        shell.service("restart")
        shell.server.call("ACL", "SETUSER", "default", "+@all")
        write(shell)
        assert_refused(shell, f"not saved in {included}")
        included.write_text("")
        shell.server.add_line(line)
        give_rights(shell)
        doctor(shell, 0)
        assert_survives_restart(shell)


def default_user_that_is_on(options, flavour):
    with host(options, flavour, *DURABLE, "user default on nopass ~* +@all -@dangerous") as shell:
        need_affected_server(shell)
        assert "WARNING: The default user may not run FLUSHALL" in doctor(shell, 0)
        shell.server.call("FLUSHDB")
        doctor(shell, 0)
        shell.server.call("EVAL", "redis.call('FLUSHDB') redis.call('SET', 'a', 1)", 0)
        # The doctor cannot tell this from a lone FLUSHDB, which does no harm.
        assert "send BGREWRITEAOF" in doctor(shell, 0)
        assert_refused(shell, "restricts FLUSHDB")
        rewrite_file(shell)
        assert_survives_restart(shell)
        shell.server.call("EVAL", "redis.call('SORT', 'none', 'STORE', 'sorted')", 0)
        assert "restricts SORT" in doctor(shell, 1)

    for keeps_file in (True, False):
        with host(options, flavour, *DURABLE, "user default on nopass ~* +@read") as shell:
            write(shell)
            assert "SETUSER" not in doctor(shell, 1)
            before = shell.server.call("ACL", "LIST"), shell.config.read_text()
            assert shell.run(guide.block("operations.md", "repair default-user"))[0] != 0
            assert (shell.server.call("ACL", "LIST"), shell.config.read_text()) == before
            if keeps_file:
                shell.server.call("ACL", "SETUSER", "default", "off")
                give_rights(shell)
            else:
                switch_file_off(shell)
                assert_refused(shell, "do not widen")
            assert_survives_restart(shell)
            assert (b"off" in shell.server.call("ACL", "GETUSER", "default")[1]) == keeps_file


def repair_shared_folder(options, flavour):
    """The servers even share the name of their snapshots, and one has an unusual title."""
    with (
        host(options, flavour, *DURABLE, "proc-title-template orders") as first,
        host(options, flavour, *DURABLE, f'dir "{first.server.home}"') as second,
    ):
        for shell in (first, second):
            write(shell)
            assert "writes the same append-only file" in doctor(shell, 1)
            assert_refused(shell, "writes the same append-only file")
        second.server.call("BGREWRITEAOF")
        old_file = first.server.home / "appendonlydir/appendonly.aof.1.incr.aof"
        wait_until("the rewrite has deleted the other's file", lambda: not old_file.exists())
        second.service("stop")
        assert "deleted or replaced" in doctor(first, 1)
        second.service("start")

        # The reader stops another server's service.
        switch_file_off(first)
        before = first.config.read_text()
        block = guide.block("operations.md", "repair own-files")
        status, output = first.run("systemctl() { :; }\n" + block)
        assert (status, first.config.read_text()) == (1, before)
        assert "still runs" in output, output

        separate(first, second)
        for shell in (first, second):
            assert "append-only" not in doctor(shell, 0)
            assert_survives_restart(shell)


def repair_renamed_command(options, flavour):
    line = 'rename-command PEXPIREAT ""'
    with host(options, flavour, *DURABLE, line, modules=[]) as shell:
        write(shell)
        shell.server.call("EXPIRE", "orders", 9999)
        assert_refused(shell, "rename-command hides PEXPIREAT")
        shell.config.write_text(shell.config.read_text().replace(line, ""))
        separate(shell)
        assert_survives_restart(shell)


def hidden_set_commands(options, flavour):
    """The server writes SREM to its file only in place of SPOP."""
    hidden = 'rename-command SREM ""'
    with host(options, flavour, *DURABLE, hidden, 'rename-command SPOP ""') as shell:
        doctor(shell, 0)
        assert_survives_restart(shell)
    with host(options, flavour, *DURABLE, hidden) as shell:
        assert "hides SREM" in doctor(shell, 1)
    with host(options, flavour, *DURABLE, hidden, "rename-command SPOP TAKE") as shell:
        assert "hides SREM" in doctor(shell, 1)
    # The doctor cannot see the command line.
    with host(options, flavour, *DURABLE, hidden) as shell:
        shell.server.options = ["--rename-command", "SPOP", "TAKE"]
        shell.service("restart")
        assert "If SPOP has another name" in doctor(shell, 0)
        shell.server.call("SADD", "members", "a", "b")
        shell.server.call("TAKE", "members")
        assert "hides SREM" in doctor(shell, 1)


def other_refusals(options, flavour):
    with host(options, flavour, modules=[]) as shell:
        home = shell.server.home
        with host(options, flavour, *DURABLE, f'dir "{home}"') as neighbour:
            assert_refused(shell, "same server", f"REDIS_LOCK_URL=redis://{neighbour.server}\n")
        # The neighbour is down, and only its file is left.
        assert_refused(shell, "exists already")
        (home / "appendonlydir").rename(home / "outdated")

        # Neither a Sentinel in the same folder, as on Debian, nor a fork is another server.
        lines = (f'dir "{home}"', f"sentinel monitor main 127.0.0.1 {shell.server.port} 2")
        # Linux hides a long title of the test servers that start through a loader.
        lines += ('proc-title-template "{server-mode}"',)
        with temporary(Installed, *lines, flavour=flavour, modules=[]):
            shell.switch_file_on()
        write(shell)
        shell.server.call("CONFIG", "SET", "rdb-key-save-delay", 900000)
        shell.server.call("BGSAVE")
        shell.switch_file_on()
        assert_survives_restart(shell)
