"""The applications of a layout, and the holds that they have written down."""

import sys
import time
from pathlib import Path
from typing import NamedTuple

from testkit import Process, wait_until

# For how many leases a lock is held. Long holds meet a second holder, and short ones test tokens.
HOLDS = {"leader": 1000, "job": 2, "busy": 0.05}


class Hold(NamedTuple):
    """Times are seconds of the monotonic clock, which all hosts share."""

    key: str
    host: str
    worker: str
    token: int
    since: float
    until: float


class Load:
    """Runs `script` on each client host of the layout."""

    def __init__(self, layout, script):
        self._holds = {}
        self._files = {}
        self._rest = dict.fromkeys(layout.clients, "")
        self.applications = {}
        for site, host in enumerate(layout.clients):
            home = layout.home / host
            home.mkdir()
            self._files[host] = (home / "holds").open("w+")
            kind, addresses, fixed = layout.connection(site)
            command = [sys.executable, Path(__file__).with_name(script), layout.ttl_ms, kind]
            command = [*layout.network.on(host), *command, fixed, *addresses]
            self.applications[host] = Process(command, home)
        wait_until("the applications have started", self._are_ready, interval=0.25)

    def _are_ready(self):
        self._check_applications()
        return all("ready" in application.log() for application in self.applications.values())

    def holds(self):
        for host, file in self._files.items():
            *lines, self._rest[host] = (self._rest[host] + file.read()).split("\n")
            for line in lines:
                key, worker, token, since, until = line.split()
                hold = Hold(key, host, worker, int(token), float(since), float(until))
                self._holds[hold[:-1]] = hold
        return list(self._holds.values())

    def _check_applications(self):
        for host, application in self.applications.items():
            if (status := application.poll()) is not None:
                raise RuntimeError(f"the application on {host} exited with status {status}")

    def wait_until_held(self, key):
        start = time.monotonic()
        wait_until(
            f"{key} is held",
            lambda: any(hold.key == key and hold.until > start for hold in self.holds()),
            interval=0.25,
        )

    def wait_for(self, what, wanted, timeout=120):
        """Waits until a grant from now on matches each of `wanted`, a list of fields of a hold."""
        start = time.monotonic()

        def missing():
            self._check_applications()
            new = [hold._asdict().items() for hold in self.holds() if hold.since > start]
            return [fields for fields in wanted if not any(fields.items() <= it for it in new)]

        try:
            wait_until(what, lambda: not missing(), timeout, interval=0.25)
        except TimeoutError as error:
            raise TimeoutError(f"{error}. No grant for {missing()}") from None

    def signal(self, number):
        for application in self.applications.values():
            application.send_signal(number)
