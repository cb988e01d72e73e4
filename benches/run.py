"""Runs the benchmarks. docs/contributing/performance.md lists them.

Without names it measures every part of docs/benchmarks and rewrites the pages. REDIS_LOCK_MODULE
names the module; the default is the release build.
"""

import argparse
import os
import resource
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tools"))
from testkit import flavours


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument(
        "--server",
        action="append",
        help="a server's name or path, or `all`; default: the newest Redis and the newest Valkey",
    )
    parser.add_argument("--language", action="append", help="such as Java; default: all five")
    parser.add_argument(
        "--no-build", action="store_true", help="use the client programs of the last run"
    )
    modes = parser.add_mutually_exclusive_group()
    for mode, text in {
        "--smoke": "run every benchmark for one tiny round; judge no speed and write no file",
        "--build": "only build the client programs, for a later run with --no-build",
        "--update": "record instruction-counts or stalls in benches/baselines",
        "--render": "write the pages from the recorded results",
        "--check": "fail if a page differs from the recorded results",
    }.items():
        modes.add_argument(mode, action="store_true", help=text)
    return parser.parse_args()


def chosen_servers(options: argparse.Namespace) -> list[str]:
    if options.server == ["all"]:
        return flavours.installed()
    # Instructions are counted on Valkey, so every benchmark can run there.
    products = ["valkey"] if options.smoke else ["redis", "valkey"]
    return list(dict.fromkeys(options.server or map(flavours.newest, products)))


def main() -> None:
    options = parse_options()
    if options.smoke:
        os.environ["REDIS_LOCK_SMOKE"] = "1"
    if options.no_build:
        os.environ["REDIS_LOCK_NO_BUILD"] = "1"
    # The benchmarks choose their sizes when they are imported.
    from catalogue import BY_LANGUAGE, BY_SERVER, STANDALONE
    from clients.languages import LANGUAGES, build_side_by_side
    from report import pages, results
    from runner import Runner

    if options.render or options.check:
        (pages.check if options.check else pages.write)(results.load())
        return
    names = [*BY_LANGUAGE, *BY_SERVER]
    known = [*names, *STANDALONE]
    if unknown := [name for name in options.names if name not in known]:
        sys.exit(f"unknown benchmark: {', '.join(unknown)} (known: {', '.join(known)})")
    languages = options.language or list(LANGUAGES)
    if unknown := [name for name in languages if name not in LANGUAGES]:
        sys.exit(f"unknown language: {', '.join(unknown)} (known: {', '.join(LANGUAGES)})")
    if options.build:
        if failed := build_side_by_side(languages):
            sys.exit(f"failed to build: {', '.join(failed)}")
        return
    runner = Runner(chosen_servers(options), languages, options.update)
    if options.smoke:
        print("Smoke run: loads are far smaller than their labels say, and no figure counts.")
        runner.check_arithmetic()
        # `make instructions` runs that one in full.
        names = [name for name in known if name != "instruction-counts"]
    # Some loads open 10,000 connections, and the usual soft limit is 1,024 files.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    started = time.monotonic()
    for name in options.names or (BY_LANGUAGE if options.language else names):
        runner.run(name)
    if options.update:
        # The page shows ratios of the instruction counts.
        pages.write(runner.recorded)
    print(f"{time.monotonic() - started:.0f} s in all")
    if runner.failed:
        sys.exit(f"failed: {', '.join(runner.failed)}")


if __name__ == "__main__":
    main()
