"""Prints for how long no lock is granted after one server is lost, beside etcd. Needs root.

It fails unless each quorum's gap is shorter than etcd's, and no client of the quorum waits over 5 s
when the loss follows another server's restart. Run it on an idle machine.
"""

import argparse
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

import sandbox
from gap import LAYOUTS, LONG_TTL_MS, TTL_MS

FAULTS = ["killed", "cut"]
# These pause for many seconds, so running side by side hardly changes their figures.
SLOW = ["sentinel", "cluster"]
AFTER_RESTART = ["hosts", "etcd"]
LONGEST_AFTER_RESTART_S = 5


def measure(case):
    """The longest gap in the grants to all clients, and that of the client that fared worst."""
    status, folder = sandbox.run("gap.py", "-".join(["gap", *case]), *case)
    story = (folder / "story").read_text()
    if status:
        sys.exit(f"{story}Logs are in {folder}")
    shutil.rmtree(folder)
    return [float(word) for word in story.splitlines()[-1].split()]


def seconds(gap):
    return f"{gap:.2f}" if gap < 10 else f"{gap:.0f}"


def print_table(gaps, layouts):
    print("| layout, and the server that is lost | killed | cut off |\n|---|---|---|")
    for layout in layouts:
        cells = ["{} ({})".format(*map(seconds, gaps[layout, fault])) for fault in FAULTS]
        print(f"| {LAYOUTS[layout][0]} | {' | '.join(cells)} |")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.parse_args()
    sandbox.prepare(etcd="etcd-server", curl="curl")
    cases = [(layout, fault) for layout in LAYOUTS for fault in FAULTS]
    slow = [case for case in cases if case[0] in SLOW]
    with ThreadPoolExecutor(len(slow)) as pool:
        gaps = dict(zip(slow, pool.map(measure, slow), strict=True))
    gaps |= {case: measure(case) for case in cases if case not in slow}
    after_restart = {
        case: measure((*case, "after-restart")) for case in cases if case[0] in AFTER_RESTART
    }

    print(f"Seconds without a grant, with `lock.max-ttl {TTL_MS}`.", end=" ")
    print("In brackets: for the client that waited longest.\n")
    print_table(gaps, LAYOUTS)
    print(f"\nThe same just after another server's restart, with leases of {LONG_TTL_MS} ms.\n")
    print_table(after_restart, AFTER_RESTART)
    for fault in FAULTS:
        if after_restart["hosts", fault][1] > LONGEST_AFTER_RESTART_S:
            sys.exit(f"a lock of the quorum was blocked after a restart, {fault}")
    for layout, fault in cases:
        if layout not in (*SLOW, "etcd") and gaps[layout, fault][0] >= gaps["etcd", fault][0]:
            sys.exit(f"the gap of {layout}, {fault}, is not shorter than that of etcd")


if __name__ == "__main__":
    main()
