"""How long a client waits for a free lock on one server, with the AOF off and synced."""

import contextlib
import itertools
import statistics
import time
from collections.abc import Callable

from replies import is_ok, is_token
from scale import sized
from server.free_lock import package_owner, random_id
from server.usage import sync_ms
from testkit import Client, Server, temporary

SLICES, REQUESTS = sized((50, 100), (1, 2))
NUMBERS = itertools.count()

SETTINGS = {
    "AOF off": ("--appendonly", "no"),
    "`appendfsync always`": ("--appendonly", "yes", "--appendfsync", "always"),
}
# The commands that acquire a lock, each with the check of its reply.
COMMANDS: dict[str, tuple[str, Callable[[object], bool]]] = {
    "`LOCK.ACQUIRE`": ("LOCK.ACQUIRE {key} {owner} 30000 REQID {id}", is_token),
    "`SET NX PX`": ("SET {key} {id} NX PX 30000", is_ok),
}


def acquire_ms(client: Client, template: str, is_right: Callable[[object], bool]) -> float:
    """The time from sending an acquire of a new key until its reply has been read."""
    number = next(NUMBERS)
    command = template.format(
        key=f"lock:{number:07}", owner=package_owner(number), id=random_id(number)
    )
    started = time.perf_counter()
    client.send([command])
    client.expect(command, is_right)
    return (time.perf_counter() - started) * 1000


def percentiles(samples: list[float]) -> dict[str, float]:
    found = statistics.quantiles(samples, n=100, method="inclusive")
    return {"median": found[49], "p99": found[98]}


def measure(flavour: str) -> object:
    samples: dict[str, list[float]] = {}
    with contextlib.ExitStack() as stack:
        servers = {
            title: stack.enter_context(temporary(Server, *settings, flavour=flavour))
            for title, settings in SETTINGS.items()
        }
        # The rows take turns, so that noise on the machine hits all alike.
        for _, title, name in itertools.product(range(SLICES), SETTINGS, COMMANDS):
            times = (acquire_ms(servers[title].control, *COMMANDS[name]) for _ in range(REQUESTS))
            samples.setdefault(f"{name}, {title}", []).extend(times)
    rows = {row: percentiles(own) for row, own in samples.items()}
    return {"sync_ms": sync_ms(), "milliseconds": rows}
