"""Counts the instructions that a server executes for the hot commands of the module.

usage: python3 benches/run.py instruction-counts [--update]

Each load runs twice on a server under callgrind, and one time it has hardly any turns: the
difference is what the others cost, without what prepares them. Only what the server does for its
clients is counted, from the bytes of a request to the answer in its buffer. What it does by the
clock is not, and so a count does not depend on how busy the machine is. The counts are compared
with those on file; `--update` writes them there instead.

Other compilers generate other code, so the file says which one its counts are of, and a looser
tolerance holds for any other. The server is pinned; what it costs
without the module is counted as well, to tell a change of the module from one of the machine.
"""

import concurrent.futures
import contextlib
import fcntl
import functools
import json
import os
import platform
import re
import subprocess
import sys
import termios
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from replies import is_minus_one, is_nil, is_ok, is_one, is_token
from scale import SMOKE, sized
from testkit import MODULE, ROOT, Client, SocketServer, flavours, temporary, wait_until

COUNTS = ROOT / "benches/baselines/instructions.json"

# How far a count may be from the one on file, with the compiler of the file and with another. By itself it
# changes by up to half a percent.
TOLERANCE = 0.02
TOLERANCE_OF_OTHER_COMPILERS = 0.1

# The functions of the server under which is counted: it reads and executes the commands of a client,
# and it gives their answers to the clients that a module lets go on.
COUNTED = ("readQueryFromClient", "moduleHandleBlockedClients")

# jemalloc trims its cache at times that depend on the whole heap, and not on the command.
ALLOCATOR = {"JE_MALLOC_CONF": f"tcache_gc_incr_bytes:{1 << 40}"}
# On a loaded machine commands would enter the slow log, which costs instructions.
NO_SLOW_LOG = ("--slowlog-log-slower-than", 10**9)

# By how many turns the two runs of a load differ.
TURNS = sized(2000, 40)
# How many turns are sent at once: not more than the server reads in one go, which is 16 KB.
BATCH = 40

OWNER = "3f2c8e5a-95b4-4f0e-9d55-0f2b7a1c6d3e"


def flavour():
    """The server whose instructions are counted."""
    return flavours.newest("valkey")


def each_turn(*commands):
    """A load of one client that sends these commands in each turn, and the answers it must get."""

    def run(path, turns):
        client = Client(path)
        for _ in range(turns // BATCH):
            client.send([command for command, _ in commands] * BATCH)
            for _ in range(BATCH):
                for command, is_right in commands:
                    client.expect(command, is_right)

    return run


def held_by_somebody(load):
    """A load while somebody else holds its lock."""

    def run(path, turns):
        holder = Client(path)
        holder.send(["LOCK.ACQUIRE bench somebody-else 600000"])
        holder.expect("the holder's acquire", is_token)
        load(path, turns)

    return run


def holder_and_waiter(path):
    """Two clients, the second of which waits for the lock of the first."""
    clients = [Client(path), Client(path)]
    clients[0].send(["LOCK.ACQUIRE bench owner-0 600000 BLOCK 0"])
    clients[0].expect("the first acquire", is_token)
    # The answer to a later command of the other client would come only after its wait, so it is the
    # holder who asks whether there is somebody in the queue.
    clients[1].send(["LOCK.ACQUIRE bench owner-1 600000 BLOCK 0"])
    wait_until("somebody waits", lambda: clients[0].call("LOCK.CONTENDED"))
    return clients


def hand_overs(path, turns):
    """The lock goes back and forth between two clients."""
    clients = holder_and_waiter(path)
    for turn in range(turns):
        holder, waiter = turn % 2, (turn + 1) % 2
        clients[holder].send(
            [
                f"LOCK.RELEASE bench owner-{holder}",
                f"LOCK.ACQUIRE bench owner-{holder} 600000 BLOCK 0",
            ]
        )
        clients[holder].expect("a release", is_one)
        clients[waiter].expect("a hand-over", is_token)


CHANNEL = f"redis-lock:{'c' * 32}+grant"
QUEUE = f" QUEUE 10000 NOTIFY {CHANNEL}"
# The release of a lock made of SET NX, as the documentation of Redis describes it.
LUA_RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"

# The loads below send one command at a time, as libraries do, since a release needs the token.
Load = Callable[[Path, int], None]


def checked(client: Client, command: str, is_right: Callable[[Any], object]) -> Any:
    reply = client.call(command)
    if not is_right(reply):
        raise ValueError(f"{command}: {reply!r}")
    return reply


def owner_of(turn: int) -> str:
    return f"{OWNER[:-8]}{turn:08x}"


def package_acquire(turn: int) -> str:
    return f"LOCK.ACQUIRE bench {owner_of(turn)} 30000 REQID {turn:032x}"


def package_pairs(options: str) -> Load:
    """What a client package sends for a free lock."""

    def run(path: Path, turns: int) -> None:
        client = Client(path)
        for turn in range(turns):
            token = checked(client, package_acquire(turn) + options, is_token)
            checked(client, f"LOCK.RELEASE bench {owner_of(turn)} TOKEN {token}", is_one)

    return run


def lua_pairs(path: Path, turns: int) -> None:
    client = Client(path)
    script = client.call(["SCRIPT", "LOAD", LUA_RELEASE]).decode()
    for turn in range(turns):
        checked(client, f"SET bench {owner_of(turn)} NX PX 30000", is_ok)
        checked(client, f"EVALSHA {script} 1 bench {owner_of(turn)}", is_one)


def package_hand_overs(path: Path, turns: int) -> None:
    """Each request queues, and takes its grant from the message."""
    client, subscriber = Client(path), Client(path)
    subscriber.call(f"SUBSCRIBE {CHANNEL}")
    token = checked(client, package_acquire(0), is_token)
    for turn in range(turns):
        checked(client, package_acquire(turn + 1) + QUEUE, lambda reply: reply == 0)
        checked(client, f"LOCK.RELEASE bench {owner_of(turn)} TOKEN {token}", is_one)
        token = int(subscriber.read()[2].split()[1])


def block_hand_overs(path: Path, turns: int) -> None:
    """The same with BLOCK. The server has read the acquire once it has left the socket."""
    holder, waiter = Client(path), Client(path)
    checked(holder, f"LOCK.ACQUIRE bench {owner_of(0)} 30000", is_token)
    for turn in range(turns):
        waiter.send([f"LOCK.ACQUIRE bench {owner_of(turn + 1)} 30000 BLOCK 0"])
        while any(fcntl.ioctl(waiter.socket, termios.TIOCOUTQ, bytes(4))):
            time.sleep(0.0001)
        checked(holder, f"LOCK.RELEASE bench {owner_of(turn)}", is_one)
        waiter.expect("a hand-over", is_token)
        holder, waiter = waiter, holder


ACQUIRE = (f"LOCK.ACQUIRE bench {OWNER} 600000", is_token)
REENTER = (f"LOCK.RACQUIRE bench {OWNER} 600000", is_token)
RELEASE = (f"LOCK.RELEASE bench {OWNER}", is_one)

# What is counted, per turn.
LOADS = {
    "SET NX PX, DELIFEQ": each_turn(
        (f"SET bench {OWNER} NX PX 600000", is_ok), (f"DELIFEQ bench {OWNER}", is_one)
    ),
    "RELEASE of no lock": each_turn((f"LOCK.RELEASE bench {OWNER}", is_minus_one)),
    "ACQUIRE, RELEASE": each_turn(ACQUIRE, RELEASE),
    "RACQUIRE twice, RELEASE twice": each_turn(REENTER, REENTER, RELEASE, RELEASE),
    "ACQUIRE, RENEW, RELEASE": each_turn(
        ACQUIRE, (f"LOCK.RENEW bench {OWNER} 600000", is_one), RELEASE
    ),
    "ACQUIRE SHARED, RELEASE": each_turn((f"{ACQUIRE[0]} SHARED", is_token), RELEASE),
    "ACQUIRE that is refused": held_by_somebody(
        each_turn((f"LOCK.ACQUIRE bench {OWNER} 600000", is_nil))
    ),
    "RELEASE to a waiter, ACQUIRE that waits": hand_overs,
    "lua_pair": lua_pairs,
    "package_pair": package_pairs(""),
    "package_pair_subscribed": package_pairs(QUEUE),
    "block_hand_over": block_hand_overs,
    "package_hand_over": package_hand_overs,
}
# The load that has nothing to do with the module.
REFERENCE = next(iter(LOADS))


# With the first key that has a deadline, as a lock has one, a server begins to look for the deadline of each
# key that is set. That is no matter of the module, so there is always one where others are measured.
WITH_DEADLINE = "SET volatile value PX 6000000"


def beside_a_key(load):
    """A load while a key has a deadline."""

    def run(path, turns):
        Client(path).call(WITH_DEADLINE)
        load(path, turns)

    return run


def beside_a_waiter(load):
    """A load while somebody waits for a lock."""

    def run(path, turns):
        clients = holder_and_waiter(path)
        load(path, turns)
        clients[0].send(["LOCK.CONTENDED"])
        clients[0].expect("the locks that are waited for", bool)

    return run


def under_eviction(load: Load) -> Load:
    """A load on a server that may evict keys, and has room for all."""

    def run(path: Path, turns: int) -> None:
        checked(Client(path), "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", is_ok)
        load(path, turns)

    return run


VALUE = "value" * 8
# What others send who use no locks, and beside what: whether the module is loaded, and what is there.
OTHERS = {
    "SET, GET": each_turn(
        (f"SET other {VALUE}", is_ok), ("GET other", lambda answer: answer == VALUE.encode())
    ),
    "SET PX": each_turn((f"SET other {VALUE} PX 600000", is_ok)),
    "SET, with allkeys-lru": under_eviction(each_turn((f"SET other {VALUE}", is_ok))),
}
STATES = {
    "without the module": (False, beside_a_key),
    "with the module": (True, beside_a_key),
    "a client waits for a lock": (True, beside_a_waiter),
}


@contextlib.contextmanager
def counted(modules, load, turns):
    """Gives the file of what a server executed for its clients in so many turns of a load and around
    them, while the block runs."""
    callgrind = ["valgrind", "--tool=callgrind", "--callgrind-out-file=counts"]
    callgrind += [f"--toggle-collect={function}" for function in COUNTED]
    with temporary(
        SocketServer, *NO_SLOW_LOG, flavour=flavour(), modules=modules, wrapper=callgrind, environment=ALLOCATOR
    ) as server:
        load(server.socket, turns)
        server.shut_down(save=False)
        yield server.home / "counts"


def totals(counts):
    """All that callgrind counted, by event."""
    text = counts.read_text()
    events, numbers = (
        re.search(rf"^(?:{line}): (.*)", text, re.MULTILINE)[1].split()
        for line in ("events", "summary|totals")
    )
    return dict(zip(events, map(int, numbers)))


def instructions(modules, load, turns):
    """How many instructions that is."""
    with counted(modules, load, turns) as counts:
        return totals(counts)["Ir"]


def of_a_turn(loads):
    """What one turn of each load counts, which is given with the modules of its server."""
    if SMOKE:
        # Starting a server under callgrind is most of the cost, so the short runs are left out.
        with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
            return dict(zip(loads, pool.map(lambda load: instructions(*load, TURNS) // TURNS, loads.values())))
    runs = [(*load, turns) for load in loads.values() for turns in (BATCH, BATCH + TURNS)]
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        found = list(pool.map(lambda run: instructions(*run), runs))
    return {
        name: round((long - short) / TURNS)
        for name, short, long in zip(loads, found[::2], found[1::2])
    }


@functools.cache
def measure(module):
    return of_a_turn({name: ([module], load) for name, load in LOADS.items()})


def measure_others(module):
    """The instructions of a turn of others, by what they send and beside what."""
    return {
        name: of_a_turn(
            {
                state: ([module] if is_loaded else [], beside(load))
                for state, (is_loaded, beside) in STATES.items()
            }
        )
        for name, load in list(OTHERS.items())[sized(0, -1) :]
    }


def compiler():
    version = subprocess.run(["rustc", "--version"], check=True, capture_output=True, text=True)
    return version.stdout.split(" (")[0].strip()


def main(update):
    machine, rustc = platform.machine(), compiler()
    counts = measure(MODULE)
    if update:
        known = {"server": flavour(), "machine": machine, "compiler": rustc, "counts": counts}
        COUNTS.write_text(json.dumps(known, indent=2) + "\n")
        print(f"{COUNTS.relative_to(ROOT)} is written")
        known = counts
        tolerance = TOLERANCE
    else:
        known = json.loads(COUNTS.read_text())
        if known["machine"] != machine:
            sys.exit(f"the counts on file are of {known['machine']}, and this is {machine}")
        if known["server"] != flavour():
            sys.exit(f"the counts on file are of {known['server']}, and this is {flavour()}")
        tolerance = TOLERANCE if known["compiler"] == rustc else TOLERANCE_OF_OTHER_COMPILERS
        print(f"on file with {known['compiler']}, now with {rustc}: {tolerance:.0%} are allowed")
        known = known["counts"]
        if known.keys() != counts.keys():
            sys.exit(f"other loads are on file than are counted: {list(known)}")
    far = []
    print(f"{'instructions of a turn':<42}{'on file':>9}{'now':>9}{'change':>9}{'reference':>11}")
    for name, now in counts.items():
        change = now / known[name] - 1
        print(f"{name:<42}{known[name]:>9}{now:>9}{change:>+9.1%}{now / counts[REFERENCE]:>10.2f}x")
        # The collector of Lua runs by the clock too, and is no code of ours.
        if abs(change) > tolerance and not SMOKE and name != "lua_pair":
            far.append(name)
    if REFERENCE in far:
        sys.exit("What does not use the module has changed: the machine counts otherwise.")
    if far:
        sys.exit(
            f"Too far from what is on file: {'; '.join(far)}. "
            "When that is meant, and also when it is better: make instructions UPDATE=1"
        )
