"""The workloads of the client packages and their rivals."""

import contextlib
import dataclasses
import time
from typing import Any

from clients import stores
from clients.languages import BARE, LANGUAGES, OURS, libraries, on_each_client
from clients.race import CONNECT_S, KEYS, Entrant, Workload, race
from clients.workers import Child, Order, Pool, after, delayed, now
from scale import sized
from testkit import Server, temporary, wait_until

FREE = Workload(1, 1, 0, 0, rounds=5, seconds=0.025, slices=40, is_free=True)
FREE_MANY = dataclasses.replace(FREE, clients_each=64, seconds=0.1, slices=14)
# By the number of callers. Many callers take longer to get going, and so get longer slices.
FREE_BY_CALLERS = {
    callers: dataclasses.replace(FREE, clients_each=callers, seconds=seconds, slices=slices)
    for callers, seconds, slices in (
        (1, 0.025, 10),
        (2, 0.025, 10),
        (4, 0.025, 10),
        (16, 0.05, 6),
        (64, 0.1, 4),
    )
}
LOOPBACK = Workload(8, 1, delay_us=0, hold_us=0, rounds=3, seconds=1, lead_in_s=0.1)
NETWORK = Workload(10, 10, delay_us=500, hold_us=1000, rounds=3, seconds=2, lead_in_s=0.3)
DISTANT = Workload(8, 1, delay_us=10_000, hold_us=1000, rounds=2, seconds=1.2, lead_in_s=0.25)

KILLED_WAITERS, KILLED_PROCESSES, KILL_ROUNDS = sized((50, 2, 3), (2, 1, 1))


class Stage(contextlib.ExitStack):
    """Starts what a benchmark needs, and stops it at the end of the block."""

    def __init__(self, flavour: str) -> None:
        super().__init__()
        self.flavour = flavour

    def server(self, *settings: object, **options: Any) -> Server:
        return self.enter_context(temporary(Server, *settings, flavour=self.flavour, **options))

    def server_for(self, library: str) -> Server:
        return self.server() if library.startswith((OURS, "BLOCK")) else self.server(modules=())

    def pool(self, language: str, size: int) -> Pool:
        """Call this after `server`, so that the workers stop before their servers do."""
        return self.enter_context(contextlib.closing(Pool(LANGUAGES[language], size)))


def free_workload(callers: int) -> str:
    """The name under which the results have a free lock with so many callers."""
    return f"free-{callers}"


def free(flavour: str, language: str) -> object:
    """Each caller acquires and releases a lock that nobody else wants."""
    with Stage(flavour) as stage:
        # One server for all: where the kernel runs it matters more than which library calls it.
        server = stage.server()
        pool = stage.pool(language, 1)

        def entrants(callers: int) -> dict[str, Entrant]:
            names = libraries(language) + (on_each_client(BARE, language) if callers == 1 else [])
            return {name: Entrant(pool, name, [server.port], [server]) for name in names}

        # Many callers come first, because they warm the process up sooner.
        return {
            free_workload(callers): race(load, entrants(callers))
            for callers, load in reversed(FREE_BY_CALLERS.items())
        }


def contention(flavour: str, language: str) -> object:
    """Clients contend for one lock. The workloads share processes, which are slow to warm up."""
    names = libraries(language)
    with Stage(flavour) as stage:
        servers = {name: stage.server_for(name) for name in [*names, "BLOCK"]}
        proxies = stage.enter_context(contextlib.ExitStack())
        pool, raw = (
            stage.pool(language, sized(NETWORK.processes, 1)),
            stage.pool("Python", sized(DISTANT.processes, 1)),
        )

        def entrant(name: str, load: Workload) -> Entrant:
            port = proxies.enter_context(delayed(servers[name].port, load.delay_us))
            return Entrant(raw if name == "BLOCK" else pool, name, [port], [servers[name]])

        return {
            title: race(load, {name: entrant(name, load) for name in its_names})
            for title, load, its_names in (
                ("loopback", LOOPBACK, names),
                ("network", NETWORK, names),
                ("distant", DISTANT, [*on_each_client(OURS, language), "BLOCK"]),
            )
        }


def idle_seconds(server: Server, library: str, victims: list[Child], survivor: Child) -> float:
    """The time from a release to the grant of a waiter, when all before it were just killed."""
    key, deadline = next(KEYS), after(2 * CONNECT_S)

    def enqueue(worker: Child, clients: int) -> None:
        worker.send(Order(library, str(server.port), key, clients, 0, 0, deadline))

    def wait_for_queue(length: int) -> None:
        command = ("LOCK.QUEUE", key, "COUNT", length)
        wait_until(f"{length} wait", lambda: len(server.call(*command)) == length, CONNECT_S)

    server.call("LOCK.ACQUIRE", key, "holder", 600_000)
    for victim in victims:
        enqueue(victim, KILLED_WAITERS // len(victims))
    wait_for_queue(KILLED_WAITERS)
    enqueue(survivor, 1)
    wait_for_queue(KILLED_WAITERS + 1)
    # A package may still be subscribing when its first request is in the queue.
    time.sleep(sized(0.2, 0))
    for victim in victims:
        victim.kill()
        victim.wait()
    released = now()
    server.call("LOCK.RELEASE", key, "holder")
    [times] = survivor.receive(deadline)["times"]
    if len(times) < 2:
        raise RuntimeError("the waiter behind the killed ones was not granted the lock")
    return float(times[1] - released) / 1e6


def killed(flavour: str, language: str) -> object:
    def rounds(library: str) -> list[float]:
        with Stage(flavour) as stage:
            server = stage.server()
            survivor, *victims = stage.pool(language, 1 + KILLED_PROCESSES * KILL_ROUNDS).workers
            return [
                idle_seconds(server, library, victims[number::KILL_ROUNDS], survivor)
                for number in range(KILL_ROUNDS)
            ]

    names = on_each_client(OURS, language)
    return {"killed": {name: {"idle_s": rounds(name)} for name in sized(names, names[:1])}}


def beside_stores(flavour: str) -> object:
    """A free lock in other stores, from Python. The module also runs as durably as they do."""
    durable = ("--appendonly", "yes", "--appendfsync", "always")
    with Stage(flavour) as stage:
        ports = {
            OURS: (OURS, stage.server().port),
            f"{OURS}, `appendfsync always`": (OURS, stage.server(*durable).port),
        }
        for name, (title, _, is_installed, _) in stores.STORES.items():
            if is_installed():
                ports[title] = (name, stage.enter_context(stores.started(name)))
            else:
                print(f"{name} is left out: scripts/install-deps --bench installs it")
        pool = stage.pool("Python", 1)
        return race(
            FREE, {title: Entrant(pool, name, [port]) for title, (name, port) in ports.items()}
        )
