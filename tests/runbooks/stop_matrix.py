"""Stops every subset of a shard's three hosts, in several orders, with and without the stop hook.

A cell is named like `10/2/50`: hosts 1 and 0 stop in that order, 2 seconds apart, and each is away
for 50 seconds. Host 0 has the primary. Hosts 0 and 1 have the better `replica-priority`, so that
Sentinel prefers a server that has left.

`make test-stop-hook` builds what this needs, and puts tools/ on the module path.
"""

import argparse
import contextlib
import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import hold_back
from stop_layouts import ClusterWithSnapshots, SentinelWithSnapshots
from stops import LONG_PAUSE_S, Application, Systemd
from support import deployed, is_primary
from workers import run_cases

from testkit import ReplyError, flavours, wait_until
from testkit.deployments import Monitored
from testkit.repeats import Raised

# The hooks of a stopping shard wait 3 seconds for a server. Sentinel distrusts a replica whose link
# has been down for 50.
QUICK_S, BOOT_S, SLOW_S = 2, 6, 50
# The host that stops last never returns. The others are away for BOOT_S.
NEVER = "never"
WRITES_PER_SECOND = 10
LIMIT = "the limit of holding back"


class SentinelsElsewhere(SentinelWithSnapshots):
    pass


class SentinelsOnTheHosts(SentinelWithSnapshots):
    """Each Sentinel stops and returns with a server."""


class HalfUpgraded(SentinelsOnTheHosts):
    """Hosts 0 and 2 still have the module and the hook of the last release."""


@dataclass(frozen=True)
class Cell:
    order: str
    apart_s: int
    away: int | str
    layout: type
    flavour: str

    def __str__(self):
        return f"{self.order}/{self.apart_s}/{self.away} {self.layout.__name__} on {self.flavour}"


def patterns():
    subsets = ["".join(hosts) for n in (1, 2, 3) for hosts in itertools.combinations("012", n)]
    orders = ["01", "10", "02", "20", "12", "012", "021", "120", "210"]
    at_once = itertools.product(subsets, [0], [SLOW_S, NEVER, BOOT_S, QUICK_S])
    in_turn = itertools.product(orders, [2, 10], [SLOW_S, NEVER, QUICK_S])
    # In the first, a replica's hook times out, and writes resume before that replica is back.
    return [("210", 65, 130), *in_turn, *at_once]


def cells(is_complete):
    """Unless `is_complete`, each pattern runs on only one layout and server, in rotation."""
    redis, valkey = flavours.newest("redis"), flavours.newest("valkey")
    pairings = [
        (SentinelsOnTheHosts, redis),
        (SentinelsElsewhere, valkey),
        (ClusterWithSnapshots, redis),
        (SentinelsOnTheHosts, valkey),
        (HalfUpgraded, redis),
        (SentinelsElsewhere, redis),
        (ClusterWithSnapshots, valkey),
    ]
    if is_complete:
        pairs = itertools.product(patterns(), pairings)
    else:
        pairs = zip(patterns(), itertools.cycle(pairings))
    return [Cell(*pattern, *pairing) for pattern, pairing in pairs]


def prepare(options, cell, shard, systemd):
    if isinstance(shard, Monitored):
        for server in shard.servers[:2]:
            server.call("CONFIG", "SET", "replica-priority", 10)
            server.call("CONFIG", "REWRITE")
    if systemd.program == options.last / "redis-lock":
        old = shard.servers
    else:
        old = shard.servers[::2] if cell.layout is HalfUpgraded else []
    for server in old:
        server.restart(options.last)
    systemd.with_old_hook = old
    shard.wait_for_replicas()
    shard.servers[0].call("LOCK.QUIET", "END")


def reboot(cell, shard, systemd, application, turn):
    number = int(cell.order[turn])
    server = shard.servers[number]
    time.sleep(turn * cell.apart_s)
    systemd.stop(server)
    was_primary = "\nreplicaof " not in hold_back.file_of(server).read_text()
    sentinels = [shard.sentinels[number]] if isinstance(shard, SentinelsOnTheHosts) else []
    for sentinel in sentinels:
        sentinel.crash()
    if cell.away == NEVER and turn == len(cell.order) - 1:
        return
    time.sleep(BOOT_S if cell.away == NEVER else cell.away)
    if was_primary:
        application.returned[server.port] = time.monotonic()
    for process in (server, *sentinels):
        process.start_again()


def is_settled(shard):
    """Whether the running servers have one primary, which all the others follow."""
    running = [server for server in shard.servers if server.process.poll() is None]
    with contextlib.suppress(OSError, ReplyError):
        roles = [server.info("replication") for server in running]
        links = [role.get("master_link_status") for role in roles]
        return sum(map(is_primary, running)) == 1 and links.count("up") == len(running) - 1
    return False


def measure(options, cell, program, journal):
    """Returns None if the shard accepts no writes without the host that never returns."""
    with deployed(cell.layout, cell.flavour, timeout_s=5) as shard:
        systemd = Systemd(program, options.last / "redis-lock", shard, has_hook=bool(program))
        prepare(options, cell, shard, systemd)
        application = Application(shard)
        try:
            with ThreadPoolExecutor(len(cell.order)) as threads:
                work = partial(reboot, cell, shard, systemd, application)
                list(threads.map(work, range(len(cell.order))))
            try:
                wait_until("the shard has settled", lambda: is_settled(shard), interval=0.5)
                return application.cost()
            except TimeoutError:
                if cell.away != NEVER:
                    raise
                application.finish()
                return None
        finally:
            application.is_over.set()
            journal += systemd.journal


def check(options, cell, results, journal):
    """`Application` checks for a second holder and for falling tokens in every run."""

    def run(name, program):
        cost = measure(options, cell, program, journal)
        results.append(f"{name}: {cost or 'no primary'}")
        return cost

    cost, without = run("with the hook", options.program), run("without", None)
    if not cost:
        return
    if cell.away != NEVER and cell.layout is not HalfUpgraded:
        assert cost.lost_writes <= (without.lost_writes + WRITES_PER_SECOND if cell.apart_s else 0)
    if cell.away in (QUICK_S, BOOT_S) and len(cell.order) < 3:
        assert cost.pause_s < LONG_PAUSE_S
        assert not cost.lost_lock
    # If the hook loses nothing and costs no quiet time, it cannot be worse than the last release's.
    is_needlessly_quiet = cell.away == QUICK_S and cost.pause_s >= LONG_PAUSE_S
    if (cost.lost_writes or is_needlessly_quiet) and (
        last := run("the last release", options.last / "redis-lock")
    ):
        assert cost.lost_writes <= last.lost_writes + WRITES_PER_SECOND
        assert not is_needlessly_quiet or last.pause_s >= LONG_PAUSE_S


def run_case(options, case):
    """Returns its error, if any."""
    results, journal, raised = [], [], None
    try:
        if isinstance(case, Cell):
            check(options, case, results, journal)
        else:
            hold_back.the_hold_has_a_limit(flavours.newest("redis"))
    except Exception as error:
        raised = Raised.of(error)
        print(raised.output)
    details = journal if options.verbose or raised else []
    title = f"{'FAILED' if raised else 'ok':7}{case}"
    print(title, "; ".join(results), *details, sep="\n       ", flush=True)
    return raised


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="absolute path of redis-lock")
    parser.add_argument("last", type=Path, help="absolute folder of the last release's programs")
    parser.add_argument("--all", action="store_true", help="run each pattern on every pairing")
    parser.add_argument("--verbose", action="store_true", help="show what the hooks print")
    parser.add_argument("--jobs", type=int, default=12, help="how many cells run side by side")
    parser.add_argument("-k", nargs="*", default=[""], help="run the cells with any of these words")
    options = parser.parse_args()
    cases = [LIMIT, *cells(options.all)]
    chosen = [case for case in cases if any(word in str(case) for word in options.k)]
    run_cases(partial(run_case, options), chosen, str, options.jobs)


if __name__ == "__main__":
    main()
