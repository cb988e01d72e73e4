"""Runs the scenarios of scenarios.py against the client packages.

usage: python3 clients/conformance/run.py [PACKAGE[:CLIENT]...] [--only WORD]

Without names all packages run, each with all Redis clients that it supports, and their own tests.
--only selects the scenarios whose name contains the word. REDIS_LOCK_MODULE names the module; the
default is the release build.
"""

import argparse
import contextlib
import itertools
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "tools"))
from driver import Driver
from installs import install
from packages import PACKAGES
from scenarios import SCENARIOS, key_prefix
from testkit import MODULE, ROOT, Server

# How many scenarios run side by side. Each spends most of its time waiting.
AT_ONCE = 4


class SharedServers:
    """Servers that take long to start, so that all packages use the same ones."""

    def __init__(self, home):
        self._home = home
        self._lock = threading.Lock()
        self._servers = {}

    def get(self, kind):
        with self._lock:
            if kind not in self._servers:
                self._servers[kind] = kind(self._home / kind.__name__)
            return self._servers[kind]

    def close(self):
        for server in self._servers.values():
            server.stop()


class Trial(contextlib.ExitStack):
    """One scenario with one client of a package. It ends all that it started."""

    _keys = itertools.count()

    def __init__(self, package, client, home, shared):
        super().__init__()
        self._package = package
        self._client = client
        self._home = home
        self.shared = shared.get
        home.mkdir()
        self._log = self.enter_context(open(home / "drivers.log", "a+", errors="replace"))

    def own(self, kind, *settings):
        server = kind(self._home / f"server-{next(self._keys)}", *settings)
        self.callback(server.stop)
        return server

    def server(self, *settings):
        return self.own(Server, *settings)

    def driver(self, server, prefix=""):
        folder = ROOT / "clients" / self._package.name
        driver = Driver(self._package.driver, folder, self._log)
        self.callback(driver.kill)
        driver.connect(client=self._client, host="127.0.0.1", prefix=prefix, **server.address())
        return driver

    def own_key(self):
        """A key that no other trial uses on a shared server."""
        return f"key-{next(self._keys)}"

    def note(self, text):
        """Adds a line to what is shown if the scenario fails."""
        print(text, file=self._log, flush=True)

    def notes(self):
        self._log.seek(0)
        return self._log.read()


def run(scenario, package, client, home, shared):
    """Runs a scenario, prints a line, and returns what went wrong."""
    started = time.monotonic()
    failure = None
    name = f"{package.name}:{client}  {scenario.__name__}"
    with Trial(package, client, home, shared) as trial:
        try:
            scenario(trial)
        except Exception:
            failure = f"{name}\n{traceback.format_exc()}{trial.notes()}"
    took = time.monotonic() - started
    print(f"{'FAILED' if failure else 'ok':7}{name}  {took:.1f} s", flush=True)
    return failure


def run_tests(package):
    """Installs the package as its README says, and runs its own tests. Prints a line for each, and returns what went
    wrong."""
    failure = install(package.name)
    name = f"{package.name}  install"
    print(f"{'FAILED' if failure else 'ok':7}{name}", flush=True)
    failures = [failure and f"{name}\n{failure}"]
    for command in package.tests:
        done = subprocess.run(
            command,
            cwd=ROOT / "clients" / package.name,
            env={**os.environ, "REDIS_LOCK_MODULE": str(MODULE)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        name = f"{package.name}  {' '.join(command)}"
        print(f"{'FAILED' if done.returncode else 'ok':7}{name}", flush=True)
        failures.append(f"{name}\n{done.stdout}" if done.returncode else None)
    return failures


def prepare(package):
    for step in package.preparation:
        print(f"# {package.name}: {' '.join(step)}", flush=True)
        subprocess.run(
            step, cwd=ROOT / "clients" / package.name, check=True, stdin=subprocess.DEVNULL
        )


def selection(names):
    """The packages and clients that were asked for."""
    known = [(package, client) for package in PACKAGES for client in package.clients]
    chosen = [
        (package, client)
        for package, client in known
        if not names or package.name in names or f"{package.name}:{client}" in names
    ]
    unknown = set(names) - {package.name for package, _ in known}
    unknown -= {f"{package.name}:{client}" for package, client in known}
    if unknown:
        sys.exit(f"unknown: {', '.join(sorted(unknown))}")
    return chosen


def main():
    parser = argparse.ArgumentParser(usage=__doc__.split("usage: ")[1])
    parser.add_argument("names", nargs="*")
    parser.add_argument("--only", default="")
    options = parser.parse_args()
    chosen = selection(options.names)
    scenarios = [each for each in SCENARIOS if options.only in each.__name__]
    (ROOT / "target/clients").mkdir(parents=True, exist_ok=True)
    packages = dict.fromkeys(package for package, _ in chosen)
    for package in packages:
        prepare(package)
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(AT_ONCE) as pool:
        home = pathlib.Path(folder)
        with contextlib.closing(SharedServers(home)) as shared:
            runs = [
                pool.submit(
                    run,
                    scenario,
                    package,
                    client,
                    home / f"{number}-{package.name}-{client}",
                    shared,
                )
                for number, scenario in enumerate(scenarios)
                for package, client in chosen
                if scenario is not key_prefix or client in package.with_prefix
            ]
            failures = [each.result() for each in runs]
    if not options.only:
        for package in packages:
            failures += run_tests(package)
    for failure in filter(None, failures):
        print(f"\n{failure}")
    failed = sum(failure is not None for failure in failures)
    print(f"{len(failures) - failed} passed, {failed} failed")
    sys.exit(failed > 0)


main()
