"""Follows the README on a minimal Debian, as an ordinary user, in a folder with spaces.

`make test-bare` runs it as root. The Debian stays in its folder until the next run.
"""

import argparse
import os
import re
import shlex
import sys
from pathlib import Path

from bare import BUILD_DIR, Machine, finish

TIME_LIMIT = "2h"
# An administrator's policy that allows every service to start, and records the requests.
POLICY = '#!/bin/sh\necho "$@" >>/var/log/service-requests\n'


def block(readme, language):
    return re.search(rf"^```{language}\n(.*?)^```", readme, re.M | re.S)[1]


def make_run(machine):
    """Returns the port that it prints."""
    policy = machine.root / "usr/sbin/policy-rc.d"
    policy.write_text(POLICY)
    policy.chmod(0o755)
    written = policy.stat().st_ctime_ns

    process = machine.start("make run")
    # The installation is checked before the build, which takes minutes.
    for line in process.stdout:
        print(line, end="", flush=True)
        if line.startswith("cargo build"):
            break
    enabled = [*machine.root.glob("etc/rc?.d/S*redis*")]
    enabled += machine.root.glob("etc/systemd/system/*.wants/redis*")
    assert not enabled, f"the server is enabled at boot: {enabled}"
    assert policy.stat().st_ctime_ns == written, "the administrator's policy-rc.d was touched"
    assert not (machine.root / "var/log/service-requests").exists(), "a service was started"

    port = re.search(r"try it: +redis-cli -p (\d+)", finish(process))[1]
    assert port != "6379"
    return port


def play_session(machine, readme, port):
    """`name> COMMAND` is followed by its reply, or by `(waits)` and later by `name: REPLY`."""
    client = f"redis-cli --no-raw -p {port}"
    waiting, tokens = {}, {}
    lines = (line for line in block(readme, "redis").splitlines() if not line.startswith("#"))
    for line in lines:
        name, mark, text = re.fullmatch(r"(\w+)([>:]) (.*)", line).groups()
        if mark == ">":
            waiting[name] = machine.start(f"{client} {text}")
        expected = next(lines) if mark == ">" else text
        if expected == "(waits)":
            is_blocked = f"{client} INFO clients | grep ^blocked_clients:1"
            machine.shell(f"timeout 60 sh -c 'until {is_blocked}; do sleep 0.1; done'")
            continue
        reply = finish(waiting.pop(name))
        if token := re.search(r"<\w+>", expected):
            expected = expected.replace(token[0], tokens.setdefault(token[0], reply.split()[-1]))
        assert reply == expected, f"{line}: {reply}"
    assert int(tokens["<higher>"]) > int(tokens["<token>"])


def run_python_example(machine, readme, port):
    steps = block(readme.partition("## Client libraries")[2], "sh").splitlines()
    example = block(readme, "python").replace("6379", port)
    output = machine.shell(" && ".join([*steps, f"python3 -c {shlex.quote(example)}"]))
    assert re.search(r"token \d+$", output)


def make_test(machine):
    last_line = machine.shell("make test").splitlines()[-1]
    assert re.match(r"\d+ tests passed on redis-[\d.]+; \d+ left out", last_line), last_line
    assert not (machine.checkout / ".servers").exists(), "make test fetched a server"
    is_separate = (machine.root / BUILD_DIR[1:] / "debug").exists()
    assert is_separate, "cargo ignored build.build-dir"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("root", type=Path, help="folder for the Debian, which is emptied first")
    parser.add_argument("source", type=Path, help="tar archive of the project")
    parser.add_argument("toolchain", type=Path, help="Rust's sysroot")
    options = parser.parse_args()
    if not os.environ.get("REDIS_LOCK_IS_ISOLATED"):
        os.environ["REDIS_LOCK_IS_ISOLATED"] = "yes"
        unshare = ["unshare", "--mount-proc", "--pid", "--kill-child"]
        # The shell stays as process 1, to reap orphans.
        init = ["bash", "-c", f'timeout --foreground {TIME_LIMIT} "$@"; exit $?', "init"]
        os.execvp("unshare", [*unshare, *init, sys.executable, *sys.argv])

    machine = Machine(options.root.absolute(), options.source, options.toolchain)
    readme = (machine.checkout / "README.md").read_text()
    port = make_run(machine)
    play_session(machine, readme, port)
    make_test(machine)
    run_python_example(machine, readme, port)
    machine.shell(f"redis-cli -p {port} shutdown nosave")


if __name__ == "__main__":
    main()
