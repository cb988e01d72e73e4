"""Runs a script as the first process of new process, mount and network namespaces.

When that process ends, for whatever reason, the kernel ends all others and removes the network. It
ends with its parent, too. So no failure and no signal leaves a process or a network behind.
"""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from testkit import ROOT

RESULTS = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "partitions"
# In memory, and private to each sandbox.
SCRATCH = Path("/run")
PACKAGES = {"ip": "iproute2", "nft": "nftables", "unshare": "util-linux", "openssl": "openssl"}
LONGEST_S = 1200


def prepare(**more_packages):
    """Exits unless this machine can run sandboxes."""
    if sys.platform != "linux" or os.geteuid() != 0:
        sys.exit("network namespaces need Linux and root")
    for program, package in {**PACKAGES, **more_packages}.items():
        if not shutil.which(program):
            sys.exit(f"{program} is missing: install the package {package}")
    # Python would wait for its threads, and so for their sandboxes.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    RESULTS.mkdir(parents=True, exist_ok=True)


def run(script, name, *arguments):
    """Calls a script with a new folder and the arguments. Returns its status and the folder.

    The folder has the script's output in the file `story`.
    """
    folder = RESULTS / name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    command = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--mount", "--pid"]
    command += ["--mount-proc", "--kill-child", sys.executable, "-u"]
    command += [Path(__file__).with_name(script), folder, *map(str, arguments)]
    with (folder / "story").open("a") as story:
        try:
            # A paused process would get SIGHUP if the caller's shell ended.
            ended = subprocess.run(
                command, stdout=story, stderr=story, timeout=LONGEST_S, start_new_session=True
            )
        except subprocess.TimeoutExpired:
            print(f"no end after {LONGEST_S} s", file=story)
            return 1, folder
    return ended.returncode, folder


def enter():
    """Hides the machine's named namespaces and host names. Refuses to run outside a sandbox."""
    if os.getpid() != 1:
        sys.exit("this script changes the network: start it by run.py, lifetime.py or gaps.py")
    subprocess.run(["mount", "-t", "tmpfs", "scratch", SCRATCH], check=True)
    hosts = SCRATCH / "hosts"
    hosts.write_text("127.0.0.1 localhost\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
