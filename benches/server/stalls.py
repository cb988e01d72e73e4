"""Measures for how long the module keeps a server from answering anybody else.

usage: python3 benches/run.py stalls [--update]

Each case brings a hundred thousand of something about, and then has all of it change at once. Meanwhile another
connection sends PING after PING. What the main thread of the server computes between two answers is the stall
that a client can see, in processor time, so that it does not depend on how busy the machine is. None may be
longer than LIMIT_MS. `--update` writes the longest of each case to benches/baselines/stalls.json.
"""

import contextlib
import itertools
import json
import pathlib
import select
import socket
import sys
import time
from collections.abc import Callable

from replies import is_token
from scale import sized
from testkit import MODULE, ROOT, Client, SocketServer, info, temporary

ON_FILE = ROOT / "benches/baselines/stalls.json"

LIMIT_MS = sized(5, float("inf"))
MANY = sized(100_000, 300)
# A stall that the machine made is not there the next time.
ATTEMPTS = 3
# How many commands are sent before their answers are read.
BATCH = 1_000
LONG = 86_400_000
# Longer than it takes to ask for all places.
KEEP_MS = sized(10_000, 500)
# The limit of a semaphore, and the most permits that one request may take.
PERMITS, MOST = 10_000, 1_000
# Has all keys of a database gone, and costs the server itself nothing.
GONE = "SWAPDB 0 1"

SETTINGS = {
    "max-waiters": 10 * MANY,
    "max-waiters-per-key": MANY,
    "max-waiters-per-user": 10 * MANY,
    "max-waiters-per-client": MANY,
    "max-watches-per-client": MANY,
    "max-watches-per-user": MANY,
}


@contextlib.contextmanager
def server_at(flavour, module):
    """A server with the module; gives its process and the path of its socket."""
    arguments = [word for setting in SETTINGS.items() for word in setting]
    with temporary(SocketServer, *arguments, flavour=flavour, modules=[module]) as server:
        yield server.process.pid, server.socket


def send_many(client, commands, is_right):
    """Sends commands in parts, and looks at each answer."""
    commands = list(commands)
    for start in range(0, len(commands), BATCH):
        part = commands[start : start + BATCH]
        client.send(part)
        for command in part:
            client.expect(command, is_right)


def places(client, lock, mode="", keep=60_000):
    """Has many wait for locks, in places that one connection keeps."""
    ask = "LOCK.ACQUIRE {} w{} {} QUEUE {} REQID r {}"
    requests = (ask.format(lock(number), number, LONG, keep, mode).strip() for number in range(MANY))
    send_many(client, requests, lambda answer: answer == 0)


def figure(client, name):
    return int(info(client, "lock")[f"lock_{name}"])


def many_locks_are_free_at_once(client):
    send_many(client, (f"LOCK.ACQUIRE k{number} o {LONG}" for number in range(MANY)), is_token)
    places(client, "k{}".format)
    return GONE, lambda: figure(client, "waiters") == 0


def many_readers_are_granted(client):
    client.call(f"LOCK.ACQUIRE k o {LONG}")
    places(client, lambda _: "k", "SHARED")
    return "LOCK.RELEASE k o", lambda: figure(client, "waiters") == 0


def many_places_end(client):
    client.call(f"LOCK.ACQUIRE k o {LONG}")
    places(client, lambda _: "k", keep=KEEP_MS)
    end = time.monotonic() + KEEP_MS / 1000 + 1

    def are_gone():
        left = figure(client, "waiters")
        if left and time.monotonic() > end:
            raise TimeoutError(f"{left} places are left a second after they were kept")
        return not left

    return "PING", are_gone


def many_waiters_die(client: Client) -> tuple[str, Callable[[], bool]]:
    client.call(f"LOCK.ACQUIRE k o {LONG}")
    # Kept on `client`, so that the connection stays open until the measurement begins.
    client.doomed = Client(pathlib.Path(client.socket.getpeername()))
    places(client.doomed, lambda _: "k", "NOTIFY c+grant")
    return f"CLIENT KILL ID {client.doomed.call('CLIENT ID')}", lambda: figure(client, "waiters") == 0


def many_shares_expire(client):
    # As the module writes them, with one moment at which all of them end.
    end = time.time_ns() // 1_000_000 + sized(3_000, 500)
    client.call("ZADD k 0 lk1s")
    shares = (f"ZADD k {end} o:s{number} -{number + 1} t:s{number}" for number in range(MANY))
    send_many(client, shares, lambda answer: answer == 2)
    client.call(f"LOCK.ACQUIRE k w {LONG} QUEUE 60000 REQID r")
    return "PING", lambda: figure(client, "waiters") == 0


def watch_many(client, ttl):
    send_many(client, (f"LOCK.ACQUIRE k{number} o {ttl} WATCHDOG" for number in range(MANY)), is_token)


def many_leases_are_renewed(client):
    watch_many(client, sized(9_000, 3_000))
    before = figure(client, "watchdog_renewals")
    return "PING", lambda: figure(client, "watchdog_renewals") >= before + MANY


def many_watched_locks_are_lost(client):
    watch_many(client, sized(9_000, 3_000))
    return GONE, lambda: figure(client, "watchdogs") == 0


def the_server_becomes_a_replica(client):
    client.call(f"LOCK.ACQUIRE k o {LONG}")
    places(client, lambda _: "k")
    return demotion(client)


def demotion(client):
    # A port that is reserved while the case runs, and refuses connections.
    client.primary = socket.socket()
    client.primary.bind(("127.0.0.1", 0))
    return f"REPLICAOF 127.0.0.1 {client.primary.getsockname()[1]}", after_a_second()


def who_waits_is_shown(client):
    client.call(f"LOCK.ACQUIRE k o {LONG}")
    places(client, lambda _: "k")
    return "LOCK.QUEUE k COUNT 1000", None


def who_holds_is_shown(client):
    send_many(client, (f"LOCK.ACQUIRE k o{number} {LONG} SHARED" for number in range(MANY)), is_token)
    return "LOCK.INFO k COUNT 1000", None


def as_many_locks_as_one_command_may_name(client):
    client.call("PING")
    return f"LOCK.MACQUIRE 256 {' '.join(f'k{number}' for number in range(256))} o {LONG}", None


def many_readers_of_many_locks_are_granted(client):
    locks = " ".join(f"k{number}" for number in range(256))
    client.call(f"LOCK.MACQUIRE 256 {locks} o {LONG}")
    places(client, lambda number: f"k{number % 256}", "SHARED")
    return f"LOCK.MRELEASE 256 {locks} o", lambda: figure(client, "waiters") == 0


def shares_of_many_locks_have_expired(client):
    locks = [f"k{number}" for number in range(256)]
    send_many(client, (f"LOCK.ACQUIRE {lock} o {LONG} SHARED" for lock in locks), is_token)
    # As the module writes them. Nobody waits, so they stay until a command looks at the lock.
    shares = (f"ZADD {locks[number % 256]} 1 o:s{number} -{number + 1} t:s{number}" for number in range(MANY))
    send_many(client, shares, lambda answer: answer == 2)
    return f"LOCK.MRENEW 256 {' '.join(locks)} o {LONG}", None


def hold_permits(client: Client, permits: int, options: str = str(LONG)) -> None:
    """Fills the semaphore with holders of `permits` each."""
    ask = f"LOCK.ACQUIRE k o{{}} {options} LIMIT {PERMITS} PERMITS {permits}"
    send_many(client, map(ask.format, range(PERMITS // permits)), is_token)


def wait_for_permits(client: Client) -> None:
    ask = f"LOCK.ACQUIRE k w{{}} {LONG} LIMIT {PERMITS} PERMITS {MOST} QUEUE 60000 REQID r"
    send_many(client, map(ask.format, range(MANY // 10)), lambda answer: answer == 0)


def permits_are_passed_on(client: Client) -> tuple[Callable[[], bool], None]:
    hold_permits(client, MOST)
    wait_for_permits(client)
    owners = [f"o{number}" for number in range(PERMITS // MOST)] + [f"w{number}" for number in range(MANY // 10)]
    # A quarter of the queue shows the same stalls as all of it.
    return step_by_step(client, (f"LOCK.RELEASE k {owner}" for owner in owners[: len(owners) // 4]), 1)


def permits_expire(client: Client) -> tuple[str, Callable[[], bool]]:
    # This share keeps the key from expiring, so that the module has to remove the others.
    client.call(f"LOCK.ACQUIRE k stays {LONG} SHARED")
    ask = f"LOCK.ACQUIRE k o{{}} {sized(3_000, 500)} LIMIT {2 * PERMITS} PERMITS {MOST}"
    send_many(client, map(ask.format, range(PERMITS // MOST)), is_token)
    wait_for_permits(client)
    return "PING", lambda: figure(client, "handovers") >= PERMITS // MOST - 1


def permits_are_renewed(client: Client) -> tuple[str, Callable[[], bool]]:
    hold_permits(client, MOST, "3000 WATCHDOG")
    return "PING", lambda: figure(client, "watchdog_renewals") >= PERMITS // MOST


def holders_of_permits_are_shown(client: Client) -> tuple[str, None]:
    hold_permits(client, 2)
    return "LOCK.INFO k", None


def step_by_step(client, commands, count):
    """A case whose stall is in the growth of a table. Its commands go out a few at a time."""

    def step():
        part = list(itertools.islice(commands, count))
        send_many(client, part, lambda answer: answer >= 0)
        return bool(part)

    return step, None


def many_locks_become_contended(client):
    send_many(client, (f"LOCK.ACQUIRE k{number} o{number} {LONG}" for number in range(MANY)), is_token)
    requests = (f"LOCK.ACQUIRE k{number} w{number} {LONG} QUEUE 60000 REQID r" for number in range(MANY))
    return step_by_step(client, requests, 20)


def many_requests_are_remembered(client):
    pairs = ((f"LOCK.ACQUIRE k o {LONG} REQID {number}", "LOCK.RELEASE k o") for number in range(5 * MANY))
    return step_by_step(client, itertools.chain.from_iterable(pairs), 50)


def a_server_with_watches_becomes_a_replica(client):
    watch_many(client, LONG)
    return demotion(client)


def after_a_second():
    """For clean-ups that no figure shows."""
    end = time.monotonic() + sized(1, 0)
    return lambda: time.monotonic() > end


CASES = {
    "100,000 locks become contended, one after the other": many_locks_become_contended,
    "500,000 locks with a request id are acquired and released": many_requests_are_remembered,
    "a server that renews 100,000 leases becomes a replica": a_server_with_watches_becomes_a_replica,
    "100,000 locks that somebody waits for are deleted at once": many_locks_are_free_at_once,
    "100,000 readers get the lock that they wait for": many_readers_are_granted,
    "100,000 places that nobody asks for any more end": many_places_end,
    "the connection of 100,000 places of a package closes": many_waiters_die,
    "100,000 shares of one lock expire at once": many_shares_expire,
    "100,000 leases are renewed by the watchdog": many_leases_are_renewed,
    "100,000 watched locks are deleted at once": many_watched_locks_are_lost,
    "a server where 100,000 places are kept becomes a replica": the_server_becomes_a_replica,
    "1,000 of 100,000 who wait for a lock are shown": who_waits_is_shown,
    "1,000 of 100,000 who hold a lock are shown": who_holds_is_shown,
    "256 locks are taken by one command": as_many_locks_as_one_command_may_name,
    "256 locks that 100,000 readers wait for are released by one command": many_readers_of_many_locks_are_granted,
    "256 locks with 100,000 shares that have expired are renewed by one command": shares_of_many_locks_have_expired,
    "10,000 permits are released, 1,000 at a time, to 10,000 who wait for 1,000 each": permits_are_passed_on,
    "10,000 permits expire, and 10,000 wait for 1,000 each": permits_expire,
    "10,000 permits are renewed by the watchdog": permits_are_renewed,
    "a semaphore with 5,000 holders of two permits is shown": holders_of_permits_are_shown,
}


def computed_ns(pid):
    """For how long the main thread has had a processor."""
    return int(pathlib.Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0])


def longest_stall(flavour, module, prepare):
    """The most milliseconds that the main thread computed between two answers. A case gives the command that
    brings all of it about, and tells when it is over: None for the answer. Or it gives a step to repeat."""
    with server_at(flavour, module) as (pid, path):
        client, observer = Client(path), Client(path)
        cause, is_over = prepare(client)
        longest, last = 0, computed_ns(pid)
        if callable(cause):
            while cause():
                now = computed_ns(pid)
                longest, last = max(longest, now - last), now
            return longest / 1e6
        causing = Client(path)
        causing.send([cause])
        is_over = is_over or (lambda: select.select([causing.socket], [], [], 0)[0])
        next_look = 0
        while True:
            observer.call("PING")
            now = computed_ns(pid)
            longest, last = max(longest, now - last), now
            if time.monotonic() > next_look:
                if is_over():
                    break
                next_look, last = time.monotonic() + 0.05, computed_ns(pid)
        # An error reply would mean that nothing was measured.
        causing.read()
        return longest / 1e6


def main(flavours, update):
    found, too_long = {}, []
    for name, prepare in CASES.items():
        for flavour in flavours:
            stalls = []
            while not stalls or min(stalls) > LIMIT_MS and len(stalls) < ATTEMPTS:
                stalls.append(longest_stall(flavour, MODULE, prepare))
            found.setdefault(name, {})[flavour] = round(min(stalls), 1)
            print(f"{min(stalls):6.1f} ms  {flavour:14} {name}", flush=True)
            if min(stalls) > LIMIT_MS:
                too_long.append(name)
    if update:
        ON_FILE.write_text(json.dumps(found, indent=2) + "\n")
    if too_long:
        sys.exit(f"a server stood still for more than {LIMIT_MS} ms")
