"""Runs the benchmarks. docs/benchmarks/README.md says what each one measures.

Without names it measures every part of that page and rewrites it. REDIS_LOCK_MODULE names the
module; the default is the release build.
"""

import argparse
import os
import resource
import sys
import time
import traceback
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
    modes = parser.add_mutually_exclusive_group()
    for mode, text in {
        "--smoke": "run every benchmark for one tiny round; judge no speed and write no file",
        "--update": "record instruction-counts or stalls in benches/baselines",
        "--render": "write the page from the recorded results",
        "--check": "fail if the page differs from the recorded results",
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
    # The benchmarks choose their sizes when they are imported.
    from catalogue import PARTS, STANDALONE
    from report import compare
    from scale import sized

    if options.render or options.check:
        compare.render(check=options.check)
        return
    known = [*PARTS, *STANDALONE]
    if unknown := [name for name in options.names if name not in known]:
        sys.exit(f"unknown benchmark: {', '.join(unknown)} (known: {', '.join(known)})")
    servers = chosen_servers(options)
    if options.smoke:
        print("Smoke run: loads are far smaller than their labels say, and no figure counts.")
    # Some loads open 10,000 connections, and the usual soft limit is 1,024 files.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    failed = []
    for name in options.names or sized(list(PARTS), known):
        started = time.monotonic()
        try:
            if name in PARTS:
                compare.run(name, servers)
            else:
                STANDALONE[name](servers, options.update)
        except Exception:
            traceback.print_exc()
            failed.append(name)
        verdict = "FAILED" if name in failed else "ok"
        print(f"{verdict:7}{name}  {time.monotonic() - started:.1f} s", flush=True)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
