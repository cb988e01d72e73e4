"""Locks of whole client libraries, each in its own language, beside the module by the same client.

Each way is a program of benches/clients.
"""

import bisect
import contextlib
import functools
import itertools
import shutil
import subprocess
import time

from clients import stores
from replies import is_one, is_token
from scale import sized
from server.handover import must, spent
from testkit import ROOT, TIMEOUT_S, Client

SOURCES = ROOT / "benches/clients"
HOME = ROOT / "target/libraries"

PYTHON = [HOME / "python/bin/python", SOURCES / "python/locks.py"]
NODE = ["node", HOME / "node/node.mjs"]
GO = [HOME / "go"]
CLASSES = ["-cp", f"{HOME}/java:{HOME}/java/*:{ROOT}/clients/java/target/classes"]
# Ten virtual machines share the processors, and none has long to compile what it runs.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", *CLASSES, "Locks"]
# The workspace has built many of the same crates in this folder.
RUST = [ROOT / "target" / sized("release", "debug") / "redis-lock-bench-rust"]
# By language, what each library is called, its program, and the name of the way there. The first one is the
# client package.
WAYS: dict[str, dict[str, list[object]]] = {
    "Python": {
        "redis-lock-client": [*PYTHON, "package"],
        "redis-py Lock": [*PYTHON, "redis-py"],
        "python-redis-lock": [*PYTHON, "python-redis-lock"],
    },
    "Node.js": {
        "redis-lock-client": [*NODE, "package"],
        "redlock 4": [*NODE, "redlock4"],
        "redlock 5": [*NODE, "redlock5"],
    },
    "Go": {
        "redislock": [*GO, "package"],
        "redsync": [*GO, "redsync"],
        "bsm/redislock": [*GO, "redislock"],
    },
    "Java": {
        "redis-lock-client": [*JAVA, "lettuce"],
        "redis-lock-client, Jedis": [*JAVA, "jedis"],
        "Redisson getLock": [*JAVA, "plain"],
        "Redisson getFairLock": [*JAVA, "fair"],
        "Redisson getFencedLock": [*JAVA, "fenced"],
        "Redisson writeLock": [*JAVA, "write"],
        "Spring RedisLockRegistry": [*JAVA, "spring"],
    },
    "Rust": {
        "redis-lock-client": [*RUST, "package"],
        "rslock": [*RUST, "rslock"],
    },
}
# The same for a lock over several servers. The module is asked at the first of them, and asks the others;
# the libraries ask all by themselves.
QUORUM_WAYS = {
    "LOCK.QACQUIRE, LOCK.QRELEASE by ioredis": [*NODE, "quorum"],
    "redlock 5 (Node)": [*NODE, "redlock5"],
    "LOCK.QACQUIRE, LOCK.QRELEASE by redis-rs": [*RUST, "quorum"],
    "rslock": [*RUST, "rslock"],
    "one server: LOCK.ACQUIRE, LOCK.RELEASE by ioredis": [*NODE, "module"],
    "one server: LOCK.ACQUIRE, LOCK.RELEASE by redis-rs": [*RUST, "module"],
}
# In how many processes the clients are that wait for one lock.
PROCESSES = sized(10, 1)
# How many locks a library takes before it is measured, in all processes together.
WARM_UP = sized(3000, 1)
# For how long they take turns before they are watched, and for how long they are watched. Virtual machines are
# slow for some seconds.
WARM_UP_S, JAVA_WARM_UP_S, WATCHED_S = sized((1, 3, 2), (0, 0, 0.2))


def run_all(*commands):
    for command in commands:
        subprocess.run(list(map(str, command)), check=True)


@functools.cache
def install_node():
    shutil.copytree(SOURCES / "node", HOME / "node", dirs_exist_ok=True)
    package = ROOT / "clients/node"
    run_all(
        ["npm", "ci", "--silent", "--no-audit", "--ignore-scripts", "--prefix", HOME / "node"],
        ["npm", "ci", "--silent", "--no-audit", "--ignore-scripts", "--prefix", package],
        ["npm", "run", "build", "--silent", "--prefix", package],
        ["ln", "-s", package, HOME / "node/node_modules/redis-lock-client"],
    )


@functools.cache
def install():
    """Puts what the programs need under target/, in the versions that the lock files name."""
    install_node()
    (HOME / "java").mkdir(exist_ok=True)
    shutil.copy(SOURCES / "java/pom.xml", HOME / "java")
    pip = ["python3", "-m", "pip", "--python", PYTHON[0], "install", "--quiet", "--disable-pip-version-check"]
    rust = ["--manifest-path", SOURCES / "rust/Cargo.toml", "--target-dir", ROOT / "target"]
    profile = sized(["--release"], ["--config", "profile.dev.debug=false"])
    maven = ["mvn", "--quiet", "--batch-mode", "--file"]
    run_all(
        ["python3", "-m", "venv", "--without-pip", HOME / "python"],
        [*pip, "--require-hashes", "--requirement", SOURCES / "python/requirements.txt"],
        ["go", "build", "-C", SOURCES / "go", "-o", *GO, "."],
        [*maven, ROOT / "clients/java/pom.xml", "compile"],
        [*maven, HOME / "java/pom.xml", "dependency:copy-dependencies", f"-DoutputDirectory={HOME}/java"],
        ["javac", *CLASSES, "-d", HOME / "java", SOURCES / "java/Locks.java"],
        ["cargo", "build", "--quiet", "--locked", *profile, *rust],
    )


class Program:
    """A program that takes locks."""

    def __init__(self, command):
        self.process = subprocess.Popen(
            list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )

    def turn(self, count):
        """Takes and releases so many locks; gives the microseconds of each."""
        self.process.stdin.write(f"{count}\n")
        return int(self.process.stdout.readline()) / 1000 / count

    def contend(self, waiters, until):
        """Lets so many clients take one lock in turns until a time. It ends with that."""
        self.process.stdin.write(f"{waiters} {round(until * 1e6)}\n")

    def requests(self):
        """When each of them asked and had the lock, once it is over: pairs of microseconds, of which the last
        one of each client may be without an end."""
        moments = {}
        words = iter(map(int, self.process.stdout.readline().split()))
        for client, moment in zip(words, words):
            moments.setdefault(client, []).append(moment)
        must(self.process.wait(TIMEOUT_S) == 0, "a library", self.process.args)
        return [list(itertools.zip_longest(each[::2], each[1::2])) for each in moments.values()]

    def close(self):
        self.process.stdin.close()
        must(self.process.wait(60) == 0, "a library", self.process.args)


def is_granted(answer):
    """Whether this is a token, or a list that begins with one, as a quorum answers."""
    return is_token(answer[0] if isinstance(answer, list) else answer)


class Plain:
    """A client that does nothing but send two commands and read their answers."""

    def __init__(self, port, acquire, release):
        self.client = Client(port)
        self.pair = (f"{acquire} bench plain 10000", is_granted), (f"{release} bench plain", is_one)

    def turn(self, count):
        start = time.perf_counter_ns()
        for _ in range(count):
            for command, is_right in self.pair:
                self.client.send([command])
                self.client.expect(command, is_right)
        return (time.perf_counter_ns() - start) / 1000 / count


class Watched:
    """Something that takes locks, and the servers that it takes them on."""

    def __init__(self, taker, paths):
        self.taker, self.controls = taker, [Client(path) for path in paths]

    def spent(self):
        return map(sum, zip(*map(spent, self.controls)))

    def turn(self, count):
        """Microseconds that a lock takes, and of the servers' processor time, and how many commands."""
        used, commands = self.spent()
        took = self.taker.turn(count)
        now_used, now_commands = self.spent()
        # Those that ask for these figures are not counted.
        commands += 2 * len(self.controls)
        return took, (now_used - used) / count, (now_commands - commands) / count


def race(command, path, url, waiters):
    """Clients in several processes that take one lock in turns, as fast as they can. Gives how often it went to
    another client in a second, how many older requests each grant passed over, and what the server spent on
    a hand-over: microseconds and commands."""
    control = Client(path)
    processes = min(PROCESSES, waiters)
    programs = [Program([*command, url]) for _ in range(processes)]
    for program in programs:
        program.turn(WARM_UP // processes)
    start = time.time() + (JAVA_WARM_UP_S if command[0] == "java" else WARM_UP_S)
    for program in programs:
        program.contend(waiters // processes, start + WATCHED_S)
    time.sleep(max(0, start - time.time()))
    used, commands = spent(control)
    time.sleep(max(0, start + WATCHED_S - time.time()))
    now_used, now_commands = spent(control)
    requests = [each for program in programs for each in program.requests()]
    handovers, passed_over = passed_on(requests, start * 1e6)
    count = max(1, handovers)
    return handovers / WATCHED_S, passed_over, (now_used - used) / count, (now_commands - commands - 1) / count


def passed_on(requests, start):
    """How often a lock went to another client after `start`, and how many older requests a grant passed over on
    average. There is a list of requests for each client."""
    asks = [(asked, 0, client, asked) for client, each in enumerate(requests) for asked, _ in each]
    grants = [(held, 1, client, asked) for client, each in enumerate(requests) for asked, held in each if held]
    waiting, holder, handovers, passed_over = [], None, 0, []
    for moment, is_grant, client, asked in sorted(asks + grants):
        if not is_grant:
            bisect.insort(waiting, asked)
            continue
        older = bisect.bisect_left(waiting, asked)
        del waiting[older]
        if moment >= start:
            handovers += client != holder
            passed_over.append(older)
        holder = client
    return handovers, sum(passed_over) / max(1, len(passed_over))


@contextlib.contextmanager
def opened(*command):
    """A program, which ends with the block."""
    program = Program(command)
    try:
        yield program
        program.close()
    finally:
        program.process.kill()


@contextlib.contextmanager
def store(name):
    """A program that takes the locks of another store, which ends with the block."""
    with stores.started(name) as port, opened(*PYTHON, name, port) as program:
        yield program
