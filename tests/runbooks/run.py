"""Executes docs/runbooks.md under load: an upgrade, two restarts, and a rollback.

`make test-runbooks` builds what this needs, and puts tools/ and the package on the module path.
"""

import argparse
import contextlib
import sys
import time
import traceback
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from load import Load, connect

from testkit import MODULE, Proxy, flavours, runbook, temporary
from testkit.deployments import Installed, Monitored, Quorum, Replicated, Sharded

# No quiet time ends by itself within a test, and a busy machine does not look like a failure.
PATIENT = {"max_ttl_ms": 600000, "timeout_s": 30}


def rounds(deployment, before):
    """Yields the release to install, the page's steps, and how many proofs that takes."""
    present = MODULE.parent
    if isinstance(deployment, Quorum):
        yield from ((release, ["Quorum"], 0) for release in (present, present, before))
        return
    first = ["1. Restart the replicas", *runbook.waiting_steps(deployment)]
    last = ["3. Move the clients"] if type(deployment) is Replicated else []
    last.append("4. Restart the old primary")
    manual = runbook.manual_steps(deployment)
    yield present, [*first, *manual, "Without a proof", *last], 0
    yield present, [*first, runbook.program_step(deployment), *last], 1
    yield present, [*first, *manual, "Carry the proof", *last], 1
    if isinstance(deployment, Sharded) and "valkey" not in deployment.flavour:
        # The first primary is replaced again. No command shows when Redis would vote for that.
        time.sleep(2 * deployment.timeout_s)
    yield before, [*first, *manual, "Without a proof", *last], 0


def serving(deployment):
    return deployment.servers[0] if isinstance(deployment, Quorum) else deployment.primary()


def maintain(deployment, options):
    """Returns the headings of the blocks that it ran."""
    executed, expected_proofs = set(), 0
    with contextlib.ExitStack() as stack:
        proxy = Proxy(serving(deployment))
        stack.callback(proxy.stop)
        load = Load(connect(deployment, proxy))
        stack.callback(load.close)
        for release, steps, proofs in rounds(deployment, options.before):
            runbook.run(
                deployment,
                steps,
                options.program,
                restart=partial(Installed.restart, release=release),
                move_clients=partial(setattr, proxy, "server"),
            )
            executed.update(steps)
            load.check(serving(deployment))
            for server in deployment.servers:
                assert ("lock_quiet_reason" in server.info("lock")) == (release != options.before)
            expected_proofs += proofs
            logs = "".join(server.log() for server in deployment.servers)
            assert logs.count("accepted the old primary's proof") == expected_proofs
        load.finish(serving(deployment))
    return executed


def run_case(options, case):
    layout, flavour = case
    started, executed = time.monotonic(), None
    with temporary(layout, flavour, options.before / MODULE.name, **PATIENT) as deployment:
        try:
            executed = maintain(deployment, options)
        except Exception:
            for process in deployment.processes:
                print(f"--- {process}", *process.log().splitlines()[-30:], sep="\n")
            traceback.print_exc(file=sys.stdout)
    verdict, seconds = "ok" if executed else "FAILED", time.monotonic() - started
    print(f"{verdict:7}{layout.__name__} on {flavour}  {seconds:.0f} s", flush=True)
    return executed


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", type=Path, help="absolute folder of the modules of ed93e7a")
    parser.add_argument("program", type=Path, help="absolute path of redis-lock")
    parser.add_argument("--on", nargs="*", help="run every layout on these servers, or on `all`")
    options = parser.parse_args()
    if options.on:
        names = ["" if name == "all" else name for name in options.on]
        servers = [server for name in names for server in flavours.installed(name)]
        layouts = (Monitored, Sharded, Replicated, Quorum)
        cases = [(layout, server) for server in servers for layout in layouts]
    else:
        cases = [
            (Monitored, flavours.newest("redis")),
            (Monitored, flavours.newest("valkey")),
            (Sharded, flavours.newest("valkey")),
            (Replicated, flavours.oldest("redis")),
            (Quorum, flavours.newest("redis")),
        ]
    with ProcessPoolExecutor(5, max_tasks_per_child=1) as pool:
        results = list(pool.map(partial(run_case, options), cases))
    if not all(results):
        sys.exit("a runbook failed")
    skipped = set(runbook.blocks()).difference(["Before you start"], *results)
    if skipped and not options.on:
        sys.exit(f"no case executes these blocks: {', '.join(skipped)}")


if __name__ == "__main__":
    main()
