"""Runs the manual's command lines for the scripts in packaging/scripts against a deployment."""

import os
import re
import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path

from . import guide
from .deployments import Deployment, Monitored, Replicated, Sharded
from .paths import ROOT
from .waits import wait_until

INSTALLED = "/usr/share/redis-lock/scripts"
SCRIPTS = ROOT / "packaging/scripts"
PAGES = ["upgrade.md", "cluster.md", "quorum-operations.md", "operations.md"]

# A command that the reader supplies prints this, its name and the server, and awaits a line.
CALL = "supplied:"
EXAMPLE = re.compile(r"10\.0\.\d\.\d:6379(?: 10\.0\.\d\.\d:6379)*")

# The blocks that this process has followed.
followed: set[str] = set()


def blocks() -> set[str]:
    """All blocks that call a script."""
    text = "".join(map(guide.text, PAGES))
    found = re.findall(r"^```bash\n(.*?)^```", text, re.M | re.S)
    return {block for block in found if INSTALLED in block}


def command(page: str, word: str, servers: Iterable[object]) -> str:
    """The page's block with this word, for these servers in place of the example's."""
    block = guide.block(page, INSTALLED, word)
    followed.add(block)
    names = iter([" ".join(map(str, servers))])
    return EXAMPLE.sub(lambda _: next(names, ""), block)


def shard_command(servers: Iterable[object], sentinels: Iterable[object], is_plain: bool) -> str:
    """`servers` begin with the primary. The page says what becomes of the second line."""
    first, second, third = command("upgrade.md", "restart-shard", servers).splitlines(True)
    if addresses := ",".join(map(str, sentinels)):
        return first + re.sub(r"10\.\S+", addresses, second) + third
    return first + guide.block("upgrade.md", "--move-clients") * is_plain + third


def restart_shard(deployment: Replicated, *options: str) -> str:
    # The servers take turns: a cluster does not vote twice in a row to replace the same one.
    first = deployment.servers.index(deployment.primary())
    servers = deployment.servers[first:] + deployment.servers[:first]
    sentinels = deployment.sentinels if isinstance(deployment, Monitored) else []
    is_plain = not isinstance(deployment, Monitored | Sharded)
    return " ".join([shard_command(servers, sentinels, is_plain).rstrip(), *options])


def stand_in(name: str) -> str:
    """Bash that replaces the program `name`, also in the scripts."""
    return f'{name}() {{ echo "{CALL} {name} $HOST:$PORT"; read -r; }}; export -f {name}\n'


def run(
    deployment: Deployment,
    text: str,
    program: Path,
    status: int = 0,
    **supplied: Callable[..., None],
) -> str:
    """Returns the output. `program` is redis-lock, and `supplied` stand in for other programs."""
    assert "10.0." not in text, f"an address of the example is left: {text}"
    script = "".join(map(stand_in, supplied)) + text.replace(INSTALLED, str(SCRIPTS))
    servers = {str(server): server for server in deployment.servers}
    clean = {name: value for name, value in os.environ.items() if not name.startswith("REDIS")}
    output = ""
    with subprocess.Popen(
        ["bash", "-c", script],
        env={**clean, **deployment.login, "PATH": f"{program.parent}:{os.environ['PATH']}"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as shell:
        assert shell.stdout
        for line in shell.stdout:
            output += line
            if line.startswith(CALL):
                _, name, address = line.split()
                supplied[name](servers[address])
                print(file=shell.stdin, flush=True)
    if shell.returncode != status:
        raise RuntimeError(f"status {shell.returncode} from:\n{text}\n{output[-4000:]}")
    return output


def await_supervisors(deployment: Replicated) -> None:
    """Waits until the Sentinels or the cluster know the present roles."""

    def have_caught_up() -> bool:
        if isinstance(deployment, Monitored):
            replies = [
                (one.call("SENTINEL", "REPLICAS", "main"), one.call("SENTINEL", "MASTER", "main"))
                for one in deployment.sentinels
            ]
            return not any(
                re.search("s_down|disconnected|'master'", str(replicas))
                or re.search("failover_in_progress|'slave'", str(primary))
                for replicas, primary in replies
            )
        nodes = deployment.servers if isinstance(deployment, Sharded) else []
        tables = (node.call("CLUSTER", "NODES") for node in nodes)
        return not any(re.search(b"disconnected|[ ,]fail", table) for table in tables)

    wait_until("the Sentinels or the cluster know the roles", have_caught_up)


def fail_over(deployment: Replicated, program: Path) -> None:
    """Runs `redis-lock failover` alone. The servers take turns, as in `restart_shard`."""
    old, servers = deployment.primary(), deployment.servers
    target = f"--url redis://{old} --to {servers[(servers.index(old) + 1) % len(servers)]}"
    if isinstance(deployment, Monitored):
        target = f"--url redis://{deployment.sentinels[0]} --sentinel main"
    run(deployment, f"redis-lock failover {target}", program)
