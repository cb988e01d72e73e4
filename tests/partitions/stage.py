"""What the steps of a history act on."""

import contextlib
import itertools
import signal
import time

from load import HOLDS, Load

from testkit import ReplyError


class Stage:
    """A layout under load. Every choice comes from `random`, whatever the servers do."""

    def __init__(self, layout, random, script="application.py"):
        self.layout = layout
        self.network = layout.network
        self.random = random
        self.load = Load(layout, script)
        self.start = time.monotonic()

    def tell(self, text):
        clock = time.strftime("%H:%M:%S")
        print(f"{clock} {time.monotonic() - self.start:6.1f} s  {text}")

    def cut(self, text, links, percent=100):
        self.network.cut(links, percent)
        self.tell(text)

    def isolate(self, hosts):
        self.cut(f"cut off {names(hosts)}", self.network.isolating(hosts))

    def heal(self):
        self.cut("healed", ())

    def crash(self, server):
        server.crash()
        self.tell(f"crashed the server on {server}")

    def restart(self, server):
        server.start_again()
        self.tell(f"started the server on {server} with its command line")

    def wait_for_grant(self, **fields):
        self.load.wait_for("a lock is granted", [fields])
        self.tell(f"granted {fields or ''}")

    def serve_waiters(self, keys, workers, timeout):
        """Fails unless each of these workers on each host is granted each of the locks."""
        wanted = [
            {"key": key, "host": host, "worker": worker}
            for key in keys
            for host in self.layout.clients
            for worker in workers
        ]
        try:
            self.load.wait_for("every waiter is served", wanted, timeout)
        except TimeoutError:
            self._show_waiters(keys)
            raise
        self.tell(f"every waiter for {names(keys)} was served")

    def _show_waiters(self, keys):
        self.load.signal(signal.SIGUSR2)
        for server, key in itertools.product(self.layout.servers, keys):
            with contextlib.suppress(ReplyError, ConnectionError):
                print(server, key, server.lock(key), server.call("LOCK.QUEUE", key))

    def serve_all_waiters(self, workers, timeout):
        self.load.signal(signal.SIGUSR1)
        self.serve_waiters(HOLDS, workers, timeout)


def names(things):
    return ", ".join(sorted(map(str, things)))
