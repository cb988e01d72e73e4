"""Follows the steps to which each README sends the operator of a single server with data."""

import re
from argparse import Namespace

from host_shell import HostShell
from set_up import file_of, restart, stock
from support import has_data

from testkit import guide
from testkit.deployments import Installed
from testkit.paths import ROOT

ENGLISH = "docs/operate/best-effort.md"
# Each page with the steps, and the README that links to it.
PAGES = {ENGLISH: "README.md", "docs/zh-CN/install.md": "README.zh-CN.md"}


def steps(page: str) -> list[str]:
    """The blocks that print the plan, apply it, and run the doctor."""
    readme = (ROOT / PAGES[page]).read_text()
    # tests/host follows this block of install.md with a real deb.
    assert guide.block("install.md", "make package") in readme, page
    text = (ROOT / page).read_text()
    plan, apply, doctor = re.findall(r"^```\w+\n(.* --best-effort.*\n)```", text, re.M)
    command = plan.removeprefix("sudo ").strip()
    assert re.search(rf"\]\({page}.*`sudo {command}`", readme), page
    return [plan, apply, doctor]


def login_by(page: str, password: str) -> str:
    """The line with which the page's reader gives the password to the CLI."""
    if page == ENGLISH:
        line = guide.block("setup.md", "read -rs REDISCLI_AUTH").splitlines()[-1]
        return f"{{ {line}; }} <<<{password}\n"
    assert "`REDIS_LOCK_AUTH`" in (ROOT / page).read_text(), page
    return f"export REDIS_LOCK_AUTH={password}\n"


def shell_with_the_deb(options: Namespace, server: Installed) -> HostShell:
    shell = HostShell(options.program, server)
    shell.install()
    return shell


def follow_to_the_end(page: str, shell: HostShell, login: str = "") -> None:
    for block in steps(page):
        status, output = shell.run(login + block)
        assert status == 0, output
    assert has_data(shell.server)
    assert shell.server.call("LOCK.ACQUIRE", "lock:report", "alice", 3_600_000) > 0


def readme_steps_keep_the_data_and_satisfy_the_doctor(options: Namespace, flavour: str) -> None:
    for page in PAGES:
        with stock(flavour) as server:
            follow_to_the_end(page, shell_with_the_deb(options, server))
            restart(server)
            assert server.call("LOCK.RELEASE", "lock:report", "alice") == 1
        with stock(flavour, "requirepass secret", "user shop on >shop ~shop:* +get") as server:
            follow_to_the_end(page, shell_with_the_deb(options, server), login_by(page, "secret"))


def readme_steps_do_not_restart_a_server_that_saves_nothing(
    options: Namespace, flavour: str
) -> None:
    for page in PAGES:
        with stock(flavour, 'save ""') as server:
            shell = shell_with_the_deb(options, server)
            before = server.info("server")["run_id"], file_of(server).read_bytes()
            # The reader overlooks the problem, and pastes every block.
            _, output = shell.run("".join(steps(page)))
            assert (server.info("server")["run_id"], file_of(server).read_bytes()) == before
            assert has_data(server)

            pattern = r'^PROBLEM: .*send (.*) "(.*?)", and append (.*) to the'
            remedy = re.search(pattern, output, re.M)
            assert remedy, output
            server.call(*remedy[1].split(), remedy[2])
            server.add_line(remedy[3])
            follow_to_the_end(page, shell)
