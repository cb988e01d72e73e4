"""What a scenario is given: a way to start servers and drivers that end with it."""

import contextlib
import itertools
import os
import tempfile
import threading
from pathlib import Path

from driver import Driver
from testkit import Proxy, Server
from testkit.repeats import crash_reports, setting_up

# Starting a driver is the costliest step of most scenarios. Many starts at once would starve the
# drivers that have leases to renew.
STARTING = threading.Semaphore(len(os.sched_getaffinity(0)))


class Trial(contextlib.ExitStack):
    """One scenario with one target, or with one of each package."""

    def __init__(self, targets):
        super().__init__()
        self.target = targets[0]
        self.targets = targets
        self._numbers = itertools.count()
        self._home = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="conformance-")))
        self._log = self.enter_context((self._home / "drivers.log").open("a"))

    def start(self, kind, *settings, **options):
        with setting_up(self._home):
            server = kind(self._home / f"server-{next(self._numbers)}", *settings, **options)
        self.callback(server.stop)
        return server

    def server(self, *settings, **options):
        return self.start(Server, *settings, **options)

    def proxy(self, server):
        proxy = Proxy(server)
        self.callback(proxy.stop)
        return proxy

    def unconnected_driver(self, target=None):
        driver = Driver(target or self.target, self._log)
        self.callback(driver.kill)
        return driver

    def driver(self, server, target=None, **options):
        with STARTING, setting_up(self._home):
            driver = self.unconnected_driver(target)
            driver.connect(server, **options).ok()
        return driver

    def note(self, text):
        """Adds a line to what is shown if the scenario fails."""
        print(text, file=self._log, flush=True)

    def crashes(self):
        """What the servers and the drivers have logged about a crash or a data race."""
        return crash_reports(self._home)

    def log(self):
        """The notes, and the standard error of the drivers."""
        return (self._home / "drivers.log").read_text(errors="replace")
