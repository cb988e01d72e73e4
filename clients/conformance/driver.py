"""The runner's side of a driver: requests and answers, as README.md describes them."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import threading
import time
from concurrent.futures import Future
from pathlib import Path

from testkit import TIMEOUT_S


class Request(Future):
    """A request that was sent. Its result is the answer."""

    timeout = TIMEOUT_S

    def __init__(self, driver, number):
        super().__init__()
        self._driver = driver
        self.id = number

    def answer(self):
        return self.result(self.timeout)

    def field(self, name):
        answer = self.answer()
        assert name in answer, answer
        return answer[name]

    def ok(self):
        assert self.field("ok")
        return self

    def error(self):
        return self.field("error")


class Acquire(Request):
    """An acquire, and the lock once it is granted."""

    def token(self):
        return self.field("token")

    def tokens(self):
        return self.field("tokens")

    def withdraw(self):
        self._driver.send("cancel", acquire=self.id)

    def start_release(self):
        return self._driver.send("release", lock=self.id)

    def release(self):
        """Releases the lock, and returns whether it was held to the end."""
        return self.start_release().field("held")

    def held(self, block=0):
        return self._driver.send("held", lock=self.id, block=block).field("held")

    def extend(self, ttl):
        return self._driver.send("extend", lock=self.id, ttl=ttl)

    def export(self):
        return self._driver.send("export", lock=self.id)

    def reenter(self):
        return self._driver.send("reenter", Acquire, lock=self.id)

    def guard(self, command, keys, *args):
        return self._driver.send("guard", lock=self.id, command=command, keys=keys, args=args)

    def lost(self):
        """A request that is answered when the work under this lock is told of its loss."""
        return self._driver.send("lost", lock=self.id)


class ManyLocks(Request):
    # Thousands of round trips in a row, each of which waits for a core on a loaded machine.
    timeout = 5 * TIMEOUT_S

    def release(self):
        """Releases all, and returns how many were held to the end."""
        return self._driver.send("release_many", ManyLocks, locks=self.id).field("held")


class Driver:
    """A process that uses one of the packages."""

    def __init__(self, target, log):
        self._client = target.client
        self.traits = target.traits
        self.process = subprocess.Popen(
            ["bash", "-c", f"exec {target.version.driver}"],
            cwd=target.version.folder,
            env=target.version.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        )
        self._ids = itertools.count(1)
        self._sending = threading.Lock()
        self._unanswered = {}
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        reason = "the driver ended"
        with self.process.stdout as lines:
            for line in lines:
                try:
                    answer = json.loads(line)
                    self._unanswered.pop(answer["id"]).set_result(answer)
                except (ValueError, KeyError):
                    reason = f"the driver wrote a line that answers no request: {line!r}"
                    break
        with self._sending:
            requests, self._unanswered = self._unanswered, None
        for request in requests.values():
            request.set_exception(EOFError(reason))

    def send(self, op, request_type=Request, **fields):
        with self._sending:
            if self._unanswered is None:
                raise EOFError("the driver ended")
            request = request_type(self, next(self._ids))
            self._unanswered[request.id] = request
            self.process.stdin.write(json.dumps({"id": request.id, "op": op, **fields}) + "\n")
            self.process.stdin.flush()
        return request

    def connect(self, server, **options):
        defaults = {"client": self._client, "host": "127.0.0.1", "prefix": "", "pool": None}
        return self.send("connect", **defaults | server.address() | options)

    def acquire(self, key, ttl=30_000, wait=None, keep=None, **options):
        return self.send("acquire", Acquire, key=key, ttl=ttl, wait=wait, keep=keep, **options)

    def acquire_all(self, keys, ttl=30_000, wait=None, **options):
        return self.send("acquire", Acquire, keys=keys, ttl=ttl, wait=wait, keep=None, **options)

    def try_acquire(self, key, wait=0, **options):
        return self.acquire(key, wait=wait, **options, **{"try": True})

    def resume(self, handle):
        return self.send("resume", Acquire, handle=handle)

    def run(self, key, ttl=30_000, wait=None, work=0, fail=False):
        return self.send("run", key=key, ttl=ttl, wait=wait, work=work, fail=fail)

    def hold_many(self, prefix, count, ttl):
        return self.send("hold_many", ManyLocks, prefix=prefix, count=count, ttl=ttl).ok()

    def threads(self):
        return len(list(Path(f"/proc/{self.process.pid}/task").iterdir()))

    def cpu_seconds(self):
        # What clock_getcpuclockid(3) returns on Linux. Python has no binding for it.
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def freeze(self):
        """Returns when all threads have stopped."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def end_input(self, timeout):
        """Returns the driver's exit status."""
        self.process.stdin.close()
        return self.process.wait(timeout)

    def kill(self):
        self.process.kill()
        self.process.wait()
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
