"""The runner's side of a driver: requests and answers, as README.md describes them."""

import itertools
import json
import subprocess
import threading
from concurrent.futures import Future

from testkit import TIMEOUT_S


class Request(Future):
    """A request that was sent. Its result is the answer."""

    def __init__(self, driver, number):
        super().__init__()
        self._driver = driver
        self.id = number

    def answer(self):
        return self.result(TIMEOUT_S)


class Acquire(Request):
    """An acquire, and the lock once it is granted."""

    def token(self):
        answer = self.answer()
        assert "token" in answer, answer
        return answer["token"]

    def error(self):
        answer = self.answer()
        assert "error" in answer, answer
        return answer["error"]

    def withdraw(self):
        self._driver.send("cancel", acquire=self.id)

    def release(self):
        """Releases the lock, and returns whether it was held to the end."""
        return self._driver.send("release", lock=self.id).answer()["held"]

    def lost(self):
        """A request that is answered when the work under this lock is told of its loss."""
        return self._driver.send("lost", lock=self.id)


class Driver:
    """A process that uses one of the packages."""

    def __init__(self, command, folder, log):
        self._process = subprocess.Popen(
            command,
            cwd=folder,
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
        for line in self._process.stdout:
            answer = json.loads(line)
            self._unanswered.pop(answer["id"]).set_result(answer)
        with self._sending:
            requests, self._unanswered = self._unanswered, None
        for request in requests.values():
            request.set_exception(EOFError("the driver ended"))

    def send(self, op, request_type=Request, **fields):
        with self._sending:
            if self._unanswered is None:
                raise EOFError("the driver ended")
            request = request_type(self, next(self._ids))
            self._unanswered[request.id] = request
            self._process.stdin.write(json.dumps({"id": request.id, "op": op, **fields}) + "\n")
            self._process.stdin.flush()
        return request

    def connect(self, **options):
        answer = self.send("connect", **options).answer()
        assert answer.get("ok"), answer

    def acquire(self, key, ttl=30_000, wait=None, keep=None, **sharing):
        return self.send("acquire", Acquire, key=key, ttl=ttl, wait=wait, keep=keep, **sharing)

    def kill(self):
        self._process.kill()
        self._process.wait()
