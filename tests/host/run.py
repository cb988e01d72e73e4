"""Follows the guide on Debian hosts, with their own systemd, server and needrestart.

`make test-host` builds the packages, and puts tools/ on the module path. It needs root.
"""

import argparse
import os
import sys
import time
import traceback
from functools import partial
from pathlib import Path

import debian
import lives
import machine
import other_hosts
import timers

CASES = {
    "a host for jobs": lives.host_for_jobs,
    "an upgrade under needrestart": lives.upgrade_under_needrestart,
    "other hosts of a new server": partial(other_hosts.serve_other_hosts, kind="new"),
    "other hosts with a nopass line": partial(other_hosts.serve_other_hosts, kind="nopass"),
    "other hosts with an aclfile": partial(other_hosts.serve_other_hosts, kind="aclfile"),
    "other hosts with bind 0.0.0.0": partial(other_hosts.serve_other_hosts, kind="wildcard"),
    "other hosts with a second nopass user": other_hosts.second_user_with_nopass,
    "other hosts with local Sentinels": other_hosts.sentinels_with_auth_pass,
    "a timer on three hosts": timers.job_runs_once_per_period,
    "one server": partial(lives.one_server, has_tls=False),
    "one server with TLS": partial(lives.one_server, has_tls=True),
    "Sentinel": partial(lives.sentinel, has_tls=False),
    "Sentinel with TLS": partial(lives.sentinel, has_tls=True),
}


def passes(name, options):
    started, has_passed = time.monotonic(), True
    try:
        CASES[name](options)
    except Exception:
        traceback.print_exc(file=sys.stdout)
        has_passed = False
    verdict = "ok" if has_passed else "FAILED"
    print(f"{verdict:7}{name}  {time.monotonic() - started:.0f} s", flush=True)
    return has_passed


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("debian", type=Path, help="folder that keeps the Debian between runs")
    parser.add_argument("package", type=Path, help="the deb to test")
    parser.add_argument("earlier", type=Path, help="the deb of the last release")
    parser.add_argument("-k", nargs="*", default=[""], help="run the cases with any of these words")
    options = parser.parse_args()
    options.debian = options.debian.absolute()
    chosen = [name for name in CASES if any(word in name for word in options.k)]
    if not chosen:
        sys.exit("no case matches")
    if not options.debian.exists():
        debian.make(options.debian)
    if not os.environ.get("REDIS_LOCK_IS_ISOLATED"):
        os.environ["REDIS_LOCK_IS_ISOLATED"] = "yes"
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv])
    machine.prepare()
    results = [passes(name, options) for name in chosen]
    if not all(results):
        sys.exit("a case failed")


if __name__ == "__main__":
    main()
