"""Follows the warnings around the manual's restarts, on servers that a plain restart would harm."""

import re
import shlex
from argparse import Namespace

from readme import PAGES, shell_with_the_deb, steps
from set_up import assert_comes_back, edit, file_of, restart, stock
from support import configure, deployed, has_data, store_data

from testkit import MODULE, guide, temporary, wait_until
from testkit.access import documented_rules
from testkit.deployments import Installed, Sharded
from testkit.paths import ROOT

NO_CONFIG = 'rename-command CONFIG ""'


def quoted(text: str, start: str) -> str:
    """The first inline code of a page that begins with `start`."""
    found = re.search(f"`({start}[^`]*)`", text)
    assert found, start
    return found[1]


def await_field(server: Installed, field: str) -> None:
    name, value = field.split(":")
    wait_until(field, lambda: server.info("persistence")[name] == value)


def blocks_that_set_up() -> list[tuple[str, str]]:
    """Each page's text, with its block that applies the plan and restarts."""
    shared = guide.text("best-effort.md")
    # setup.md links to this step. The warning about SHUTDOWN SAVE must stand on each page.
    (snapshot,) = re.findall("^If a warning asks for `BGSAVE`.*", shared, re.M)
    return [
        *(((ROOT / page).read_text(), steps(page)[1]) for page in PAGES),
        (guide.text("setup.md") + snapshot, guide.block("setup.md", "setup --yes")),
        (shared, guide.block("best-effort.md", "setup --yes")),
    ]


def pages_keep_late_writes_by_shutdown_save(options: Namespace, flavour: str) -> None:
    for page, block in blocks_that_set_up():
        with stock(flavour, 'save ""', NO_CONFIG) as server:
            shell = shell_with_the_deb(options, server)
            server.add_line("save 3600 1")
            server.call(quoted(page, "BGSAVE"))
            await_field(server, quoted(page, "rdb_bgsave_in_progress"))
            server.call("SET", "late", 1)
            status, plan = shell.run(block.split("&&")[0])
            assert status == 0, plan
            assert re.search("^WARNING: .*SHUTDOWN SAVE", plan, re.M), plan
            shell.run(f"redis-cli {quoted(page, 'SHUTDOWN')}; systemctl restart")
            assert server.call("GET", "late") == b"1"
            assert "lock_version" in server.info("lock")

    with stock(flavour, 'save ""', "tcp-keepalive 20", NO_CONFIG, modules=[MODULE]) as server:
        server.add_line("save 3600 1")
        plan = configure(options, server, "setup", "--best-effort")
        assert re.search("WARNING: .*SHUTDOWN SAVE(?s:.*)Nothing to change", plan), plan
        assert re.search("WARNING: .*SHUTDOWN SAVE", configure(options, server, "remove"))
        shell = shell_with_the_deb(options, server)
        shell.run(f"redis-cli {quoted(guide.text('remove.md'), 'SHUTDOWN')}")
        shell.follow("remove.md", "remove --yes")
        assert has_data(server)


def plan_warns_until_the_first_snapshot_has_ended(options: Namespace, flavour: str) -> None:
    def plan_during_a_snapshot(server: Installed) -> str:
        # This snapshot would take an hour, and FLUSHALL cancels it.
        server.call("CONFIG", "SET", "rdb-key-save-delay", 36_000_000)
        server.call("BGSAVE")
        try:
            return str(configure(options, server, "setup"))
        finally:
            server.call("FLUSHALL")

    with stock(flavour) as server:
        plan = plan_during_a_snapshot(server)
        advice = re.search(r"WARNING: .* write a snapshot: .* shows (\S+),", plan)
        assert advice, plan
    with stock(flavour) as server:
        server.call("BGSAVE")
        await_field(server, advice[1])
        assert not re.search("write a snapshot|SHUTDOWN", configure(options, server, "setup"))
        assert "write a snapshot" not in plan_during_a_snapshot(server)


def pasted_blocks_start_no_server_after_a_refusal(options: Namespace, flavour: str) -> None:
    with stock(flavour, 'save ""') as server:
        for _, block in blocks_that_set_up():
            assert "PROBLEM" in shell_with_the_deb(options, server).run(block)[1]
            assert has_data(server), block

    with stock(flavour, modules=[MODULE]) as server:
        shell, block = shell_with_the_deb(options, server), guide.block("remove.md", "--yes")
        assert block in (ROOT / "docs/zh-CN/remove.md").read_text()
        server.add_line("appendonly yes")
        assert "would start empty" in shell.run(block)[1]
        assert server.process.poll() is not None
        edit(server, "appendonly yes", "appendonly no")
        assert shell.run(block.splitlines()[1])[0] == 0
        assert has_data(server)


def user_by_the_page(start: str, on: str = "server") -> str:
    """The command or the line of the section "Access" for the application's user."""
    rules = " ".join(documented_rules("application", on))
    return quoted(guide.text("operations.md"), start).replace("RULES", rules)


def advice_before_a_restart_keeps_data_and_users(options: Namespace, flavour: str) -> None:
    page = guide.text("upgrade.md")
    rule = re.search(r"first examples .* need `(.*?)`", guide.text("operations.md"))
    assert rule
    for line in ("", NO_CONFIG):
        with stock(flavour, 'save ""', line, modules=[MODULE]) as server:
            shell = shell_with_the_deb(options, server)
            server.call(*user_by_the_page("ACL SETUSER").split(), rule[1])
            server.add_line(f"{user_by_the_page('user name')} {rule[1]}")

            second = server.home / "second.conf"
            second.write_text(f"loadmodule {MODULE}\n")
            server.add_line(f"include {second}")
            assert quoted(page, "in the main") in shell.run("redis-lock doctor --best-effort")[1]
            second.write_text("")

            if not line:
                server.call(*shlex.split(quoted(page, "CONFIG SET save")))
            server.add_line(quoted(page, "save "))
            server.call(quoted(page, "BGSAVE"))
            await_field(server, quoted(page, "rdb_bgsave_in_progress"))
            await_field(server, quoted(page, "rdb_last_bgsave_status"))
            server.call("SET", "late", 1)
            if line:
                shell.run(f"redis-cli {quoted(page, 'SHUTDOWN')}")
            shell.follow("upgrade.md", "systemctl restart", "INFO lock")
            assert has_data(server)
            assert server.call("GET", "late") == b"1"
            assert server.call("ACL", "DRYRUN", "name", "SET", "order:17:state", "new") == b"OK"


def remedy_for_unsaved_users_replaces_their_lines(options: Namespace, flavour: str) -> None:
    old = "user app on >secret ~order:* +get"
    # A new command gives a warning, and a new key pattern a problem.
    for file, rules, status in (("server.conf", ["+set"], 0), ("users.conf", ["+set", "~a"], 1)):
        with stock(flavour) as server:
            (server.home / "users.conf").touch()
            server.add_line(f"include {server.home}/users.conf")
            path = server.home / file
            path.write_text(f"{path.read_text()}{old}\n")
            restart(server)
            server.call("ACL", "SETUSER", "app", *rules)

            plan = configure(options, server, "setup", status=status)
            assert re.search("app\\. .*ACL LIST.* replace .* delete those, also in incl", plan), (
                plan
            )
            path.write_text(path.read_text().replace(old, ""))
            server.add_line(server.call("ACL", "LIST")[0].decode())
            assert_comes_back(options, server)
            assert server.call("ACL", "DRYRUN", "app", "SET", "order:17", "new") == b"OK"


def frozen_primary_killed_after_the_promotion_loses_no_data(
    _options: Namespace, flavour: str
) -> None:
    advice = guide.text("cluster.md").split("kill it only after")[1]
    name, value = quoted(advice, "role:").split(":")
    traits = {"replicas": 1, "is_protected": False, "lines": ('save ""',)}
    with deployed(Sharded, flavour, timeout_s=5, **traits) as cluster:
        primary, replica = cluster.servers
        store_data(primary)
        wait_until("the replica has the data", lambda: replica.call("DBSIZE"))
        primary.freeze()
        wait_until("the promotion", lambda: replica.info("replication")[name] == value)
        # Debian's unit has Restart=always.
        primary.crash()
        primary.start_again()
        wait_until("the old primary has the data", lambda: primary.call("DBSIZE"))
        assert has_data(replica)


def sentinel_keeps_a_saved_user(_options: Namespace, flavour: str) -> None:
    for command in ("SENTINEL FLUSH", "ACL SAVE"):
        with temporary(
            Installed, "sentinel resolve-hostnames no", flavour=flavour, modules=[]
        ) as sentinel:
            if command == "ACL SAVE":
                (sentinel.home / "users").touch()
                text = re.sub("(?m)^user .*", "", file_of(sentinel).read_text())
                file_of(sentinel).write_text(text + "aclfile users\n")
                restart(sentinel)
            sentinel.call(*user_by_the_page("ACL SETUSER", "Sentinel").split())
            sentinel.call(*quoted(guide.text("operations.md"), command).split())
            restart(sentinel)
            assert b"name" in sentinel.call("ACL", "USERS")


def hidden_includes_give_no_false_advice(options: Namespace, flavour: str) -> None:
    with (
        stock(flavour, "repl-diskless-sync-delay 0", modules=[MODULE]) as primary,
        stock(flavour) as server,
    ):
        hidden = server.home / ".lock.conf"
        lines = f"loadmodule {MODULE}\ndir {server.home}\nreplicaof 127.0.0.1 {primary.port}\n"
        hidden.write_text(lines)
        (server.home / ".folder.conf").mkdir()
        server.add_line(f"include {server.home}/.*.conf")
        restart(server)
        server.wait_until_synced()
        _, report = shell_with_the_deb(options, server).run("redis-lock doctor --best-effort")
        false_advice = "cannot read|will drop|second primary|absolute dir"
        assert not re.search(f"{server}: .*({false_advice})", report), report
        assert re.search(f"{server}: .*replicaof is set in an included file", report), report

        plan = configure(options, server, "setup", status=1)
        assert f"WARNING: This plan leaves out {hidden}" in plan, plan
        edit(server, ".*.conf", hidden.name)
        assert "leaves out" not in configure(options, server, "setup")
        assert_comes_back(options, server)


def unsaved_primary_moves_to_strict_by_a_failover(options: Namespace, flavour: str) -> None:
    lines = ('save ""', "repl-diskless-sync-delay 0")
    block = guide.block("best-effort.md", "setup --yes")

    def set_up(replica: Installed) -> None:
        replica.wait_until_synced()
        status, output = shell_with_the_deb(options, replica).run(block)
        assert status == 0, output
        replica.wait_until_synced()

    with stock(flavour, *lines, modules=[MODULE]) as old:
        role = f"replicaof 127.0.0.1 {old.port}"
        with temporary(Installed, *lines, role, flavour=flavour, modules=[MODULE]) as new:
            set_up(new)
            shell = shell_with_the_deb(options, old)
            assert "PROBLEM" in shell.run(block)[1]
            wait_until("the replica is online", lambda: old.call("ROLE")[2])
            status, output = shell.run(guide.block("best-effort.md", "--accept-quiet-time"))
            assert status == 75, output
            set_up(old)
            assert has_data(old)
            assert has_data(new)
