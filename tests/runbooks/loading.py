"""Follows docs/operate/install.md: loads the module into a running server, and removes it."""

import contextlib
import subprocess

from host_shell import HostShell
from support import configure, has_data, store_data

from testkit import MODULE, ReplyError, guide, temporary
from testkit.access import documented_rules
from testkit.deployments import DURABLE, Installed

COORDINATOR = MODULE.with_name(MODULE.name.replace("redis_lock", "redis_quorum"))
ROLES = ("application", "job", "operator", "maintainer", "coordinator")
# Names that resemble those of the module, and the places where a rule can stand.
ODD_USERS = {
    "most": "~lock.* &lock.quorum:* +@all -@blocking -lock.node +lock.qinfo",
    "selective": "+ping (+LOCK.ACQUIRE +get ~a:* +lock.release) (~b:* +set)",
    "emptied": "+ping (+lock.info)",
}
ODD_LINES = """user quoted on nopass "+lock.info" +ping
\t"USER" single on nopass '+lock.info' +"lock.renew" +ping\r"""
ODD_SETTINGS = """  LOCK.Max-Waiters 7
\t"lock.max-keys" 7
quorum.password secret
'quorum.retry-jitter' 7\r"""


def follow(server, *words):
    """Runs a block as on the server's host, and returns its output."""
    text = guide.block("install.md", *words)
    text = text.replace("/usr/lib/redis/modules", str(MODULE.parent))
    host = f'redis-cli() {{ command redis-cli -p {server.port} "$@"; }}\n'
    return subprocess.check_output(["bash", "-c", host + text], text=True)


def restart(server):
    server.shut_down()
    server.start_again()


def has_module(server):
    return b"lock" in (module[1] for module in server.call("MODULE", "LIST"))


def load_while_running(_, flavour):
    with temporary(Installed, flavour=flavour, modules=[]) as server:
        store_data(server)
        setting = guide.block("install.md", "enable-module-command")
        with contextlib.suppress(ReplyError):
            server.call("CONFIG", "SET", *setting.split())
        assert "not allowed" in follow(server, "MODULE LOAD")

        server.add_line(setting)
        restart(server)
        assert follow(server, "MODULE LOAD") == "OK\n"
        assert server.call("LOCK.ACQUIRE", "order:17", "alice", 600000) > 0
        restart(server)
        assert not has_module(server)

        assert follow(server, "MODULE LOAD") == "OK\n"
        line = guide.block("install.md", "loadmodule /")
        server.add_line(line.replace("/usr/lib/redis/modules", str(MODULE.parent)))
        restart(server)
        assert server.call("LOCK.RELEASE", "order:17", "alice") == 1
        assert has_data(server)


def other_rights(server):
    """Each user's passwords and patterns, and its answers for commands of the server itself."""
    commands = ["PING", "INFO", "GET a:1", "SET b:1 1", "GET lock.a", "BLPOP lock.a 1", "ROLE"]
    rights = {}
    for name in map(bytes.decode, server.call("ACL", "USERS")):
        user = server.call("ACL", "GETUSER", name)
        answers = [server.call("ACL", "DRYRUN", name, *command.split()) for command in commands]
        rights[name] = (user[3], user[7], user[9], answers)
    return rights


def respell(server):
    """Writes the module's lines in the other ways that the server accepts."""
    file = server.home / "server.conf"
    text = file.read_bytes().replace(b"loadmodule ", b"  LoadModule\t", 1)
    file.write_bytes(b'aclfile ""\n' + text.replace(b"loadmodule ", b"'loadmodule' "))
    server.add_line(ODD_SETTINGS)


def move_to_included_file(server):
    """The wildcard would also match a backup whose name has no leading dot."""
    file, folder = server.home / "server.conf", server.home / "conf.d"
    folder.mkdir()
    file.rename(folder / "all")
    file.write_text(f"include {folder}/*\n")


def remove(options, flavour):
    places = ("configuration", "aclfile", "configuration by hand", "aclfile by hand")
    for place in (*places, "included configuration by hand"):
        with temporary(
            Installed, *DURABLE, flavour=flavour, modules=[MODULE, COORDINATOR]
        ) as server:
            users = {role: " ".join(documented_rules(role)) for role in ROLES} | ODD_USERS
            if b"lock" in server.call("ACL", "CAT"):
                users["category"] = "~* +@lock +get"
            lines = "".join(f"user {name} on >{name} {rules}\n" for name, rules in users.items())
            if "configuration" in place:
                server.add_line(lines + ODD_LINES)
            else:
                (server.home / "the users").write_text(lines)
                server.add_line(f' "ACLFILE"\t"{server.home}/the users"\r')
            if "by hand" in place:
                respell(server)
            if "included" in place:
                move_to_included_file(server)
            restart(server)
            store_data(server)
            server.call("CONFIG", "SET", "lock.max-ttl", 60000, "quorum.retry-delay", 70)
            if "by hand" not in place:
                server.call("CONFIG", "REWRITE")
            if place == "aclfile":
                server.call("ACL", "SAVE")
            before = other_rights(server)

            shell = HostShell(options.program, server)
            plan = shell.follow("remove.md", "redis-lock remove\n")
            assert "appendfsync always" in plan, plan
            assert "secret" not in plan, plan
            if place == "aclfile":
                configure(options, server, "remove", "--yes")
                restart(server)
            else:
                shell.follow("remove.md", "remove --yes")
            assert "Nothing to change" in configure(options, server, "remove", "--yes")
            assert not has_module(server), place
            assert has_data(server), place
            assert other_rights(server) == before, place
