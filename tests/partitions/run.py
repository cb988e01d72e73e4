"""Checks histories of locks under real network partitions. Needs root.

`make test-partitions` builds what this needs, and puts tools/ and the package on the module path.
Without --seeds, it runs the short histories. REDIS_LOCK_SERVER chooses the server.
"""

import argparse
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import checker
import sandbox
from history import LAYOUTS
from outage import FAULTS

from testkit.repeats import SET_UP_FAILED, Failure, repeat_once

# Under Sentinel there is one for a cut that moves, and one for restarts.
SHORT = [("sentinel", 0), ("sentinel", 1), ("cluster", 1), ("quorum3", 0), ("quorum5", 2)]
SHORT += [("hosts", 0), ("cluster-pair", 1), ("cluster-pair", 2), ("cluster-pair", 3)]
SHORT += [("sentinel-pair", seed) for seed in range(6)]
# The gate's histories.
SAMPLE = [("sentinel", 0), ("sentinel-pair", 0), ("sentinel-pair", 1), ("sentinel-pair", 2)]
SAMPLE += [("quorum3", 0)]
ALL_LAYOUTS = [*LAYOUTS, "hosts"]


def seeds(text):
    numbers = set()
    for part in text.split(","):
        first, _, last = part.partition("-")
        if not (span := range(int(first), int(last or first) + 1)):
            raise ValueError(part)
        numbers.update(span)
    return sorted(numbers)


def outage_of(seed, length):
    """The arguments of outage.py. Six seeds in a row have each fault with and without a crash."""
    fault = list(FAULTS)[seed % 3]
    # A coordinator closes a silent connection after 10 s.
    seconds = 14 if length == "short" else random.Random(seed).randint(8, 30)
    return fault, seconds, "alone" if seed % 2 else "crash", length


def run_history(layout, seed, length):
    """Returns its failure, if any."""
    started, name = time.monotonic(), f"{layout}-{seed}-{length}"
    if layout == "hosts":
        status, folder = sandbox.run("outage.py", name, *outage_of(seed, length))
    else:
        status, folder = sandbox.run("history.py", name, layout, seed, length)
    story = (folder / "story").read_text()
    verdict = story.rstrip().rpartition("\n")[2]
    report = f"{'FAILED' if status else 'ok':7}{name:24}{time.monotonic() - started:4.0f} s"
    report += f"  {verdict}\n"
    print(f"{story}Logs are in {folder}\n{report}" if status else report, end="", flush=True)
    if status == 0:
        return None
    repeat = partial(passes, layout, seed, length)
    return Failure(name, story, repeat, concerns_safety=verdict != SET_UP_FAILED)


def passes(*case):
    return not run_history(*case)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--layouts", nargs="+", choices=ALL_LAYOUTS, default=ALL_LAYOUTS)
    extent = parser.add_mutually_exclusive_group()
    extent.add_argument("--sample", action="store_true", help="five of the short histories")
    extent.add_argument("--seeds", type=seeds, help="a long history for each, as in 1-25 or 3,7")
    parser.add_argument("--jobs", type=int, default=8, help="histories side by side (default: 8)")
    options = parser.parse_args()
    sandbox.prepare()
    checker.build()
    if options.seeds:
        cases = [(layout, seed, "long") for seed in options.seeds for layout in options.layouts]
    else:
        short = SAMPLE if options.sample else SHORT
        cases = [(layout, seed, "short") for layout, seed in short if layout in options.layouts]
    with ThreadPoolExecutor(options.jobs) as pool:
        failures = list(filter(None, pool.map(lambda case: run_history(*case), cases)))
    if failures := repeat_once(failures):
        sys.exit(f"{len(failures)} of {len(cases)} histories failed")


if __name__ == "__main__":
    main()
