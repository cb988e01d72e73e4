"""A deployment at the defaults, under load from its installation to its rollback. Needs root.

usage: lifetime.py LAST_RELEASE CLI [LAYOUT...]

LAST_RELEASE is the folder of that release's module. The layouts run side by side, each in a
sandbox. No lock may get two holders, and no planned step may lose a write.
"""

import itertools
import os
import random
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import checker
import defaults
import history
import sandbox
from maintenance import ClusterOfSix, Operator, WatchedPair, Writer
from stage import Stage

from testkit import MODULE

LAYOUTS = {"sentinel": WatchedPair, "cluster": ClusterOfSix}


def crash_without_failover(stage, operator, server):
    stage.crash(server)
    stage.restart(server)
    operator.settle()


def crash_with_failover(stage, operator, shard):
    primary, replica = operator.roles(shard)
    stage.crash(primary)
    if shard is stage.layout.servers:
        defaults.wait_for_successor(stage, replica)
    else:
        operator.await_promotion(replica)
    # Clients can reach it before it learns that it was replaced.
    stage.restart(primary)
    operator.settle()


def play(stage, operator, writer, last_release):
    layout = stage.layout

    def serve():
        stage.serve_waiters(["busy"], ["roaming"], history.FAILOVER_PATIENCE_S)

    serve()
    with writer.losing_nothing("the upgrade"):
        operator.install(MODULE)
    serve()
    with writer.losing_nothing("the reboots"):
        operator.reboot_each_host()
    for shard in layout.shards:
        for server in operator.roles(shard):
            serve()
            crash_without_failover(stage, operator, server)
        for _ in shard:
            serve()
            operator.outwait_votes(shard)
            crash_with_failover(stage, operator, shard)
    serve()
    operator.outwait_votes(layout.servers)
    defaults.strike(stage, defaults.cut_off_the_primary)
    operator.settle()
    serve()
    with writer.losing_nothing("the rollback"):
        operator.install(last_release)
    stage.serve_all_waiters(["roaming"], history.FAILOVER_PATIENCE_S)


def inside_sandbox(folder, name, last_folder, program):
    last_release = Path(last_folder, MODULE.name)
    with history.setting_up_history(folder):
        layout = LAYOUTS[name](sandbox.SCRATCH, defaults.TTL_MS, is_durable=False, is_strict=False)
    operator, writer, stage = Operator(layout, program), Writer(layout), None
    failures = []
    try:
        with writer.losing_nothing("the installation"):
            operator.install(last_release)
        stage = Stage(layout, random.Random(f"{name} {os.environ.get('REDIS_LOCK_SEED', 1)}"))
        play(stage, operator, writer, last_release)
    except Exception as error:
        traceback.print_exc()
        failures.append(f"{type(error).__name__}: {error}".splitlines()[0])
    history.keep_logs(Path(folder))
    if failures := (history.check(stage) if stage else []) + failures:
        sys.exit("; ".join(failures))
    holds = stage.load.holds()
    grants = sorted(hold.since - stage.start for hold in holds if hold.key == "busy")
    since, until = max(itertools.pairwise(grants), key=lambda gap: gap[1] - gap[0])
    print(f"{len(holds)} grants, one holder, rising tokens, no write lost", end=", ")
    print(f"longest pause from {since:.0f} to {until:.0f} s")


def main(last_folder, program, *names):
    def passes(name):
        status, folder = sandbox.run("lifetime.py", f"lifetime-{name}", name, last_folder, program)
        story = (folder / "story").read_text()
        shown = f"{story}Logs are in {folder}" if status else story.splitlines()[-1]
        print(f"{'FAILED' if status else 'ok':7}{name:10}{shown}", flush=True)
        return status == 0

    sandbox.prepare()
    checker.build()
    with ThreadPoolExecutor(len(LAYOUTS)) as pool:
        sys.exit(not all(list(pool.map(passes, names or LAYOUTS))))


if __name__ == "__main__":
    (inside_sandbox if os.getpid() == 1 else main)(*sys.argv[1:])
