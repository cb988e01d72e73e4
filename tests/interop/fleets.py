"""A lock library of today on the one side and the module on the other, with one key between them.

usage: python3 fleets.py COMMAND [ARG...]

The command is a driver of the library. It reads lines of an action, a key and milliseconds, and
answers each with one line, "yes" or "no", or "unknown" where the library does not tell:

    try      take the lock if it is free, with these milliseconds to live
    wait     take the lock as soon as it is free
    extend   let the lock that was taken live these milliseconds from now
    release  release the lock that was taken
"""

import contextlib
import os
import subprocess
import sys
import threading
import time

import redis

PORT = int(os.environ["REDIS_PORT"])
PATIENCE_S = 60
LONG_MS = 60_000

client = redis.Redis(port=PORT, protocol=3, socket_timeout=2 * PATIENCE_S)


class Driver:
    """A process that uses the library."""

    def __init__(self, command):
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )

    def send(self, action, key, ttl_ms=LONG_MS):
        self.process.stdin.write(f"{action} {key} {ttl_ms}\n")

    def answer(self):
        return self.process.stdout.readline().strip()

    def ask(self, *words):
        self.send(*words)
        return self.answer()

    def end(self):
        self.process.stdin.close()
        assert self.process.wait(timeout=PATIENCE_S) == 0


@contextlib.contextmanager
def module_waiter(key):
    """Waits for the lock in the module, in a thread, and gives a list that gets the answer."""
    answers = []
    words = ("LOCK.ACQUIRE", key, "waiter", LONG_MS, "BLOCK", PATIENCE_S * 1000)
    waiter = threading.Thread(target=lambda: answers.append(client.execute_command(*words)))
    waiter.start()
    wait_until("the waiter waits", lambda: len(client.execute_command("LOCK.QUEUE", key)) == 1)
    yield answers
    waiter.join()
    assert isinstance(answers[0], int) and answers[0] > 0, answers


def wait_until(what, is_so):
    deadline = time.monotonic() + PATIENCE_S
    while not is_so():
        assert time.monotonic() < deadline, f"it did not happen: {what}"
        time.sleep(0.01)


def equal(got, wanted):
    assert got == wanted, f"{got!r} instead of {wanted!r}"


def owner_of(key):
    return next(iter(client.execute_command("LOCK.INFO", key)[b"owners"]))


def until_it_has_asked_twice(driver, key):
    """Has the library wait for the lock, and returns when it has found it taken."""
    with client.monitor() as monitor:
        driver.send("wait", key)
        asked = 0
        while asked < 2:
            seen = monitor.next_command()
            # What a script calls is shown as well, but is no further request.
            asked += key in seen["command"] and seen["client_type"] != "lua"


def the_library_keeps_the_module_out(driver, key):
    equal(driver.ask("try", key), "yes")
    equal(client.execute_command("LOCK.ACQUIRE", key, "module", LONG_MS), None)
    equal(client.execute_command("LOCK.RACQUIRE", key, "module", LONG_MS), None)
    equal(client.execute_command("LOCK.RELEASE", key, "module"), 0)
    assert client.execute_command("LOCK.INFO", key)[b"layout"] in (b"plain", b"hash")
    with module_waiter(key) as answers:
        # To extend a lock may be to write it anew. It is taken all the same.
        equal(driver.ask("extend", key, 2 * LONG_MS), "yes")
        assert client.pttl(key) > LONG_MS
        equal(answers, [])
        equal(len(client.execute_command("LOCK.QUEUE", key)), 1)
        assert driver.ask("release", key) in ("yes", "unknown")
    equal(owner_of(key), b"waiter")
    equal(client.execute_command("LOCK.RELEASE", key, "waiter"), 1)


def the_module_keeps_the_library_out(driver, key):
    token = client.execute_command("LOCK.ACQUIRE", key, "module", LONG_MS)
    equal(driver.ask("try", key), "no")
    until_it_has_asked_twice(driver, key)
    equal(owner_of(key), b"module")
    equal(client.execute_command("LOCK.RELEASE", key, "module", "TOKEN", token), 1)
    equal(driver.answer(), "yes")
    assert client.execute_command("LOCK.INFO", key)[b"layout"] in (b"plain", b"hash")
    assert driver.ask("release", key) in ("yes", "unknown")
    equal(client.exists(key), 0)


def a_lease_of_the_library_ends(driver, key):
    equal(driver.ask("try", key, 500), "yes")
    with module_waiter(key):
        pass
    # It is late, and must not end the hold of the next one.
    assert driver.ask("release", key) in ("no", "unknown")
    equal(owner_of(key), b"waiter")
    equal(client.execute_command("LOCK.RELEASE", key, "waiter"), 1)


def a_lease_of_the_module_ends(driver, key):
    client.execute_command("LOCK.ACQUIRE", key, "module", 500)
    equal(driver.ask("wait", key), "yes")
    equal(client.execute_command("LOCK.RELEASE", key, "module"), 0)
    equal(client.execute_command("LOCK.RENEW", key, "module", LONG_MS), 0)
    assert driver.ask("release", key) in ("yes", "unknown")
    equal(client.exists(key), 0)


def the_module_ends_a_hold_of_the_library(driver, key):
    """As somebody does who clears up after a program that hangs."""
    equal(driver.ask("try", key), "yes")
    equal(client.execute_command("LOCK.RELEASE", key, owner_of(key)), 1)
    token = client.execute_command("LOCK.ACQUIRE", key, "module", LONG_MS)
    assert driver.ask("release", key) in ("no", "unknown")
    equal(client.execute_command("LOCK.RELEASE", key, "module", "TOKEN", token), 1)


def main():
    driver = Driver(sys.argv[1:])
    for number, test in enumerate((
        the_library_keeps_the_module_out,
        the_module_keeps_the_library_out,
        a_lease_of_the_library_ends,
        a_lease_of_the_module_ends,
        the_module_ends_a_hold_of_the_library,
    )):
        key = f"fleet:{os.getpid()}:{number}"
        test(driver, key)
        # Redisson keeps a counter for each fenced lock that there ever was.
        client.delete(f"redisson_lock_token:{{{key}}}")
    driver.end()


main()
