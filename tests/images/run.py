"""Builds the real Dockerfile on stand-in bases, and runs the images and the Compose files.

`make test-images` fetches the tools and crates, and puts tools/ on the module path. It needs root.
"""

import argparse
import os
import sys
import time
import traceback
from pathlib import Path

import bases
import cases
import engine
from checkout import Checkout

from testkit import guide


def passes(name, action, checkout):
    started, has_passed = time.monotonic(), True
    try:
        with engine.tidy():
            action(checkout)
    except Exception:
        traceback.print_exc(file=sys.stdout)
        has_passed = False
    verdict = "ok" if has_passed else "FAILED"
    print(f"{verdict:7}{name}  {time.monotonic() - started:.0f} s", flush=True)
    return has_passed


def build_our_images(checkout):
    for line in guide.block("deployment.md", "--target valkey").splitlines():
        checkout.build(line)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="has the crates, and keeps what the runs build")
    parser.add_argument("--commit", help="test this instead of the working tree")
    parser.add_argument("-k", nargs="*", default=[""], help="run the cases with any of these words")
    options = parser.parse_args()
    folder = options.folder.resolve()
    chosen = [name for name in cases.CASES if any(word in name for word in options.k)]
    if not chosen:
        sys.exit("no case matches")
    debian = folder / "debian.tar"
    if not debian.exists():
        bases.fetch_debian(debian)
    if not os.environ.get("REDIS_LOCK_IS_ISOLATED"):
        os.environ["REDIS_LOCK_IS_ISOLATED"] = "yes"
        command = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--mount", "--pid"]
        # podman's monitors are orphans, which the first process has to reap.
        command += ["--mount-proc", "--kill-child", "catatonit", "--", sys.executable, *sys.argv]
        os.execvp(command[0], command)
    engine.start(folder)
    checkout = Checkout(folder, options.commit)
    bases.make(debian, checkout.docker / "Dockerfile")
    if not passes("the images build", build_our_images, checkout):
        sys.exit("the build failed")
    results = [passes(name, cases.CASES[name], checkout) for name in chosen]
    if not all(results):
        sys.exit("a case failed")


if __name__ == "__main__":
    main()
