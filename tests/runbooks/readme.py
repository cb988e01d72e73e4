"""Follows the README's steps for a single server with data, in both languages."""

import re
from argparse import Namespace

from host_shell import HostShell
from set_up import file_of, restart, stock
from support import has_data

from testkit import guide
from testkit.deployments import Installed
from testkit.paths import ROOT

HEADINGS = {"README.md": "A single server with data", "README.zh-CN.md": "已有数据的单机"}


def steps() -> list[str]:
    """The blocks that print the plan, apply it, and run the doctor."""
    found = set()
    for page, heading in HEADINGS.items():
        before, after = (ROOT / page).read_text().split(f"\n### {heading}\n")
        # tests/host follows this block of install.md with a real deb.
        assert guide.block("install.md", "make package") in before, page
        section = after.split("\n#")[0]
        assert "`REDIS_LOCK_AUTH`" in section, page
        found.add(tuple(re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)))
    (blocks,) = found
    return list(blocks)


def shell_with_the_deb(options: Namespace, server: Installed) -> HostShell:
    shell = HostShell(options.program, server)
    shell.install()
    return shell


def follow_to_the_end(shell: HostShell, login: str = "") -> None:
    plan, apply, doctor = steps()
    for block in (plan, apply, login + doctor):
        status, output = shell.run(block)
        assert status == 0, output
    assert has_data(shell.server)
    assert shell.server.call("LOCK.ACQUIRE", "lock:report", "alice", 3_600_000) > 0


def readme_steps_keep_the_data_and_satisfy_the_doctor(options: Namespace, flavour: str) -> None:
    with stock(flavour) as server:
        follow_to_the_end(shell_with_the_deb(options, server))
        restart(server)
        assert server.call("LOCK.RELEASE", "lock:report", "alice") == 1
    with stock(flavour, "requirepass secret", "user shop on >shop ~shop:* +get") as server:
        follow_to_the_end(shell_with_the_deb(options, server), "export REDIS_LOCK_AUTH=secret\n")


def readme_steps_do_not_restart_a_server_that_saves_nothing(
    options: Namespace, flavour: str
) -> None:
    with stock(flavour, 'save ""') as server:
        shell = shell_with_the_deb(options, server)
        before = server.info("server")["run_id"], file_of(server).read_bytes()
        # The reader overlooks the problem, and pastes every block.
        _, output = shell.run("".join(steps()))
        assert (server.info("server")["run_id"], file_of(server).read_bytes()) == before
        assert has_data(server)

        remedy = re.search(r'^PROBLEM: .*send (.*) "(.*?)", and append (.*) to the', output, re.M)
        assert remedy, output
        server.call(*remedy[1].split(), remedy[2])
        server.add_line(remedy[3])
        follow_to_the_end(shell)
