"""Runs the manual's blocks for upgrades and failovers, by their headings, against a deployment."""

import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

from . import guide
from .deployments import Deployment, Monitored, Replicated, Sharded

# A function that the reader supplies prints this, its name and its arguments, and awaits a line.
CALL = "supplied:"

PAGES = ["runbooks.md", "cluster.md", "compatibility.md", "quorum-operations.md"]


def blocks() -> dict[str, str]:
    text = "".join(guide.text(page) for page in PAGES)
    found = [
        (section.partition("\n")[0], "".join(code))
        for section in re.split(r"^#+ ", text, flags=re.M)
        if (code := re.findall(r"^```bash\n(.*?)^```", section, re.M | re.S))
    ]
    by_heading = dict(found)
    assert len(by_heading) == len(found), "two blocks have one heading, so one would never run"
    return by_heading


def waiting_steps(deployment: Replicated) -> list[str]:
    if isinstance(deployment, Monitored):
        return ["Wait for Sentinel"]
    return ["Wait for the cluster"] if isinstance(deployment, Sharded) else []


def program_step(deployment: Replicated) -> str:
    return "Under Sentinel" if isinstance(deployment, Monitored) else "Plain replicas or a cluster"


def manual_steps(deployment: Replicated) -> list[str]:
    if isinstance(deployment, Monitored):
        version = deployment.sentinels[0].info("server").get("valkey_version", "0")
        coordinates = int(version.split(".")[0]) >= 9
        return ["Any Sentinel", "Sentinel of Valkey 9" if coordinates else "Other Sentinels"]
    return ["Cluster" if isinstance(deployment, Sharded) else "Plain replicas"]


def variables(deployment: Deployment) -> str:
    addresses = list(map(str, deployment.servers))
    if not isinstance(deployment, Replicated):
        return f"nodes=({' '.join(addresses)}) coordinators=({' '.join(addresses)})"
    # The servers take turns: a cluster does not vote twice in a row to replace the same one.
    first = deployment.servers.index(deployment.primary())
    old, *replicas = addresses[first:] + addresses[:first]
    common = f"old={old} replicas=({' '.join(replicas)})"
    if isinstance(deployment, Monitored):
        return f"{common} sentinels=({' '.join(map(str, deployment.sentinels))}) name=main"
    return f"{common} new={replicas[0]}"


def run(
    deployment: Deployment,
    headings: list[str],
    program: Path,
    prologue: str = "",
    **supplied: Callable[..., None],
) -> None:
    """`program` is redis-lock, and `supplied` are the functions that the page leaves open."""
    page = blocks()
    script = [variables(deployment), prologue, "trap 'echo \"failed: $BASH_COMMAND\"' ERR"]
    script += [f'{name}() {{ echo "{CALL} {name} $*"; read -r; }}' for name in supplied]
    script += [f'echo "# {name}"\n{page[name]}' for name in ["Before you start", *headings]]
    text = "\n".join(script)
    servers = {str(server): server for server in deployment.servers}
    output = []
    with subprocess.Popen(
        ["bash", "-c", text],
        env={**os.environ, **deployment.login, "PATH": f"{program.parent}:{os.environ['PATH']}"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as shell:
        assert shell.stdout
        for line in shell.stdout:
            output.append(line)
            if line.startswith(CALL):
                _, name, address, *rest = line.strip().split(" ", 3)
                supplied[name](servers[address], *rest)
                print(file=shell.stdin, flush=True)
    if shell.returncode:
        raise RuntimeError(f"the runbook failed:\n{''.join(output[-40:])}")
