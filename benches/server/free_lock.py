"""What a server spends on a free lock: as packages acquire it, and as other libraries do."""

import functools
import itertools
import statistics
from collections.abc import Callable
from pathlib import Path
from typing import Any

from replies import is_ok, is_one, is_token
from scale import sized
from server import count_instructions
from server.usage import cpu_us
from testkit import MODULE, Client, SocketServer, temporary

ROUNDS, SLICES, LOCKS = sized((5, 8, 2000), (1, 1, 40))
# The server remembers request ids for 30 s. So many is the table of 10,000 locks a second.
REMEMBERED = sized(300_000, 40)
BATCH = count_instructions.BATCH
NUMBERS = itertools.count()

PACKAGE = "redis-lock, as client libraries send it"
LUA = "`SET NX PX`, and a release in Lua"
NATIVE = "`SET NX PX`, and `DELEX IFEQ` or `DELIFEQ`"

# Acquires the locks of these numbers in one pipeline, and releases them in another.
Way = Callable[[Client, list[int]], None]


def random_id(number: int) -> str:
    """As long as a request id, and as the value that redis-py's lock stores."""
    return f"{number:032x}"


def package_owner(number: int) -> str:
    """Host, process id and a random number, with the host name of a container."""
    return f"3f2c8e5a95b4:12345:{random_id(number)}"


def pipeline(client: Client, commands: list[str], is_right: Callable[[Any], object]) -> list[Any]:
    client.send(commands)
    replies = [client.read() for _ in commands]
    if not all(map(is_right, replies)):
        raise ValueError(f"{commands[0]}: {replies!r}")
    return replies


def by_module(client: Client, numbers: list[int], has_ids: bool) -> None:
    locks = [f"lock:{number % BATCH:07} {package_owner(number)}" for number in numbers]
    options = [f" REQID {random_id(number)}" if has_ids else "" for number in numbers]
    acquires = [f"LOCK.ACQUIRE {lock} 30000{own}" for lock, own in zip(locks, options, strict=True)]
    tokens = pipeline(client, acquires, is_token)
    options = [f" TOKEN {token}" if has_ids else "" for token in tokens]
    releases = [f"LOCK.RELEASE {lock}{own}" for lock, own in zip(locks, options, strict=True)]
    pipeline(client, releases, is_one)


def by_set(client: Client, numbers: list[int], release: str) -> None:
    locks = [(f"lock:{number % BATCH:07}", random_id(number)) for number in numbers]
    pipeline(client, [f"SET {key} {value} NX PX 30000" for key, value in locks], is_ok)
    pipeline(client, [release.format(*lock) for lock in locks], is_one)


def ways(client: Client) -> dict[str, Way]:
    script = client.call(["SCRIPT", "LOAD", count_instructions.LUA_RELEASE]).decode()
    found: dict[str, Way] = {
        PACKAGE: functools.partial(by_module, has_ids=True),
        "redis-lock, without `REQID` and `TOKEN`": functools.partial(by_module, has_ids=False),
        LUA: functools.partial(by_set, release=f"EVALSHA {script} 1 {{}} {{}}"),
    }
    # Redis has the first since 8.4, and Valkey the second since 9.0.
    for release in ("DELEX {} IFEQ {}", "DELIFEQ {} {}"):
        if client.call(["COMMAND", "INFO", release.split()[0]]) != [None]:
            found[NATIVE] = functools.partial(by_set, release=release)
    return found


def repeat(way: Way, client: Client, locks: int) -> None:
    for _ in range(locks // BATCH):
        way(client, list(itertools.islice(NUMBERS, BATCH)))


def instructions(names: list[str]) -> dict[str, int]:
    def load(name: str, path: Path, locks: int) -> None:
        client = Client(path)
        repeat(ways(client)[name], client, locks)

    loads = {name: ([MODULE], functools.partial(load, name)) for name in sized(names, names[:1])}
    counts: dict[str, int] = count_instructions.of_a_turn(loads)
    return counts


def measure(flavour: str) -> object:
    with temporary(SocketServer, flavour=flavour) as server:
        client = server.connect()
        known = ways(client)
        repeat(known[PACKAGE], client, REMEMBERED)
        found: dict[str, dict[str, list[float]]] = {name: {"cpu_us": []} for name in known}
        for _ in range(ROUNDS):
            slices: dict[str, list[float]] = {name: [] for name in known}
            for turn in range(SLICES):
                for name in list(known)[:: -1 if turn % 2 else 1]:
                    before = cpu_us(server)
                    repeat(known[name], client, LOCKS)
                    slices[name].append((cpu_us(server) - before) / LOCKS)
            for name, own in slices.items():
                found[name]["cpu_us"].append(statistics.median(own))
    if flavour == count_instructions.flavour():
        for name, count in instructions(list(known)).items():
            found[name]["instructions"] = [count]
    return found
