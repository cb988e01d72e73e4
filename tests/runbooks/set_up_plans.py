"""What the plans of `redis-lock setup` and `remove` say about the restart that follows."""

import argparse
import re

from set_up import apply, edit, file_of, restart, stock
from support import configure

from testkit import MODULE, temporary, wait_until
from testkit.deployments import DURABLE, Installed

# Each is spelt otherwise than CONFIG GET shows it.
SPELLINGS = """maxmemory 1GB
maxclients 4000000
unixsocketperm 0770
loglevel Notice
slave-read-only no
oom-score-adj relative
hash-max-ziplist-entries 5
hash-max-listpack-entries 6
lua-time-limit 4000
lua-replicate-commands yes
io-threads-do-reads yes
dynamic-hz yes
notify-keyspace-events Eg$lshzxetd
shutdown-on-sigterm now save
latency-tracking-info-percentiles 50.0 99.9
client-output-buffer-limit replica 1gb 64mb 60
client-output-buffer-limit pubsub 32m 8m 60
proc-title-template "{title}  {listen-addr}"
save 900 1
save 300 10"""


def changes(output: str) -> list[str]:
    return re.findall(
        r"(?m)^WARNING: (?:A restart (?:would|may) change|.* know the setting) ([\w.-]+)", output
    )


def changed_settings(options: argparse.Namespace, flavour: str) -> None:
    def assert_named(*names: str) -> str:
        for command in ("remove", "setup"):
            output = configure(options, server, command)
            assert changes(output) == list(names), output
        return output

    with stock(flavour, SPELLINGS) as server:
        # As in Debian's file and unit.
        server.add_line("daemonize yes")
        server.options = ["--daemonize", "no"]
        restart(server)
        assert_named()
        for name, value in (
            ("maxmemory", "2000000000"),
            ("protected-mode", "no"),
            ("notify-keyspace-events", "AK"),
            ("hash-max-listpack-entries", "7"),
        ):
            server.call("CONFIG", "SET", name, value)
            step = r"Unless you want that: (?:Append (.*) to \S+|Replace the .* by (.*?))\. "
            server.add_line("".join(re.findall(step, assert_named(name))[0]))
            assert_named()
        restart(server)
        assert server.call("CONFIG", "GET", "maxmemory")[1] == b"2000000000"

        for line in (
            "bind 127.0.0.1 127.0.0.2",
            "maxmemroy 1gb",
            "save 1 1",
            "client-output-buffer-limit normal 1mb 0 0",
            "masterauth hush",
        ):
            server.add_line(line)
            assert "hush" not in assert_named(line.split()[0])
            edit(server, line, "")
        for line in ("requirepass=hush", '"masterauth hush"', "hush"):
            server.add_line(line)
            output = configure(options, server, "setup")
            assert "the first word of a line" in output, output
            assert "hush" not in output, output
            edit(server, line, "")
        server.add_line("loadmodule /nowhere/other.so")
        assert "would load the module /nowhere/other.so" in assert_named()
        edit(server, "loadmodule /nowhere/other.so", "")

        # Neither a value that the plan saves, nor its own lines, nor a rewrite are differences.
        server.call("CONFIG", "SET", "tcp-keepalive", 60)
        assert changes(apply(options, server)[1]) == []
        edit(server, "tcp-keepalive 60", "tcp-keepalive 20")
        server.call("CONFIG", "SET", "tcp-keepalive", 300)
        assert_named()
        restart(server)
        server.call("CONFIG", "SET", "tcp-keepalive", 300, "lock.max-ttl", 5000)
        assert changes(configure(options, server, "setup")) == ["lock.max-ttl", "tcp-keepalive"]
        assert changes(configure(options, server, "remove")) == ["tcp-keepalive"]
        server.call("CONFIG", "REWRITE")
        assert changes(configure(options, server, "remove")) == []


def slow_snapshot(options: argparse.Namespace, flavour: str) -> None:
    def has_taken(seconds: int) -> bool:
        return int(server.info("persistence")["rdb_last_bgsave_time_sec"]) >= seconds

    with stock(flavour) as server:
        server.call("BGSAVE")
        wait_until("the snapshot ends", lambda: has_taken(0))
        if not has_taken(6):
            assert "has taken" not in configure(options, server, "setup")
        # The server has a hundred keys.
        server.call("CONFIG", "SET", "rdb-key-save-delay", 65000)
        server.call("BGSAVE")
        wait_until("the slow snapshot ends", lambda: has_taken(6))
        seconds = server.info("persistence")["rdb_last_bgsave_time_sec"]
        for command in ("setup", "remove"):
            output = configure(options, server, command)
            assert re.search(f"WARNING: .* {seconds} seconds. A stop .* for a stop", output), output


def promised_quiet_time(options: argparse.Namespace, flavour: str) -> None:
    with stock(flavour) as server:
        output = configure(options, server, "setup")
        assert "no lock is granted for 73 seconds" in output, output
        option, seconds = re.search(r"With (--max-ttl \w+), that would be (\d+)", output).groups()
        output = apply(options, server, *option.split())[1]
        assert f"granted for {seconds} seconds" in output, output
        assert "would be" not in output, output
        restart(server)
        logged_ms = re.search(r"for (\d+) ms", server.log())[1]
        assert abs(int(logged_ms) - int(seconds) * 1000) < 2000, server.log()
    with stock(flavour, *DURABLE) as server:
        assert "no lock is granted" not in configure(options, server, "setup")


def words_of_released_modules(options: argparse.Namespace, flavour: str) -> None:
    """The plan repeats only those of the module's problems that it does not deal with itself."""
    for module in (MODULE, options.last / MODULE.name):
        lines = ("lock.max-ttl 600000", "tcp-keepalive 0", "timeout 300")
        with temporary(Installed, *lines, flavour=flavour, modules=[module]) as server:
            assert len([it for it in server.call("LOCK.DOCTOR") if b"Note: " not in it]) == 3
            output = configure(options, server, "setup")
            (repeated,) = re.findall(f"WARNING: {server}: (.*)", output)
            assert "timeout 0" in repeated, output

        # Only the module can see that these are on the command line.
        with stock(flavour) as primary, stock(flavour) as server:
            server.options = ["--loadmodule", module, "--replicaof", "127.0.0.1", primary.port]
            restart(server)
            server.wait_until_synced()
            apply(options, server, "--force")
            assert "loadmodule" not in file_of(server).read_text()
            output = configure(options, None, "doctor", "-p", server.port, status=1)
            assert "replicaof is set on the command line" in output, output
            assert "but a restart" not in output, output


def role_on_the_command_line_without_the_module(options: argparse.Namespace, flavour: str) -> None:
    """The doctor cannot see it, and says so in its warning about the file's role."""
    with stock(flavour) as primary, stock(flavour) as server:
        server.options = ["--replicaof", "127.0.0.1", primary.port]
        restart(server)
        server.wait_until_synced()
        output = configure(options, None, "doctor", "-p", server.port, status=1)
        assert re.search("but a restart .* Ignore this if .* --replicaof", output), output
