"""Runs a workload with several libraries, which take turns round by round or slice by slice."""

import contextlib
import dataclasses
import itertools
import statistics
import time
from collections.abc import Iterator, Sequence
from typing import Any

from clients.languages import OURS
from clients.timeline import free_rate, summarize
from clients.workers import LibraryError, Order, Pool, ProcessError, after, now, seconds_until
from scale import SMOKE, sized
from server.usage import cpu_us
from testkit import TIMEOUT_S, Client, Server

# How long the clients get to finish after a round, and after one in which they connect.
GRACE_S, CONNECT_S = sized((3, 30), (TIMEOUT_S, TIMEOUT_S))
PINGS = 10
# Each round has a new key, so that a client that is stuck in one cannot disturb the next.
KEYS = (f"bench:{number}" for number in itertools.count())


@dataclasses.dataclass(frozen=True)
class Workload:
    processes: int
    clients_each: int
    delay_us: int
    hold_us: int
    rounds: int
    # Of one slice.
    seconds: float
    # Not measured: the queue forms.
    lead_in_s: float = 0
    # A round is the median of its slices. Short slices in turns meet the same noise.
    slices: int = 1
    # Whether each client has a key of its own.
    is_free: bool = False
    # The part of the language's warm-up that is needed. One process alone warms up sooner.
    warm_up_share: float = 1

    def keys(self) -> Iterator[str]:
        return (f"{key}:#" if self.is_free else key for key in KEYS)


@dataclasses.dataclass
class Entrant:
    pool: Pool
    library: str
    ports: list[int]
    # The servers whose CPU time counts.
    servers: Sequence[Server] = ()

    def start(self, load: Workload, keys: Iterator[str], end: int, grace_s: float) -> int:
        """Starts the clients, each process on the next key, and returns their deadline."""
        deadline = end + round(grace_s * 1e6)
        ports, clients = ",".join(map(str, self.ports)), load.clients_each
        if SMOKE:
            # Rivals run alone, because some lose wake-ups and would wait until the deadline.
            clients = min(clients, 2 if self.library.startswith(OURS) or load.is_free else 1)
        for worker in self.pool.workers[: load.processes]:
            worker.send(
                Order(self.library, ports, next(keys), clients, load.hold_us, end, deadline)
            )
        return deadline

    def finish(self, load: Workload, deadline: int) -> list[Any]:
        reports = [worker.receive(deadline) for worker in self.pool.workers[: load.processes]]
        if any(report["failures"] for report in reports):
            raise LibraryError("a call returned an error")
        return reports

    def prepare(self, load: Workload) -> None:
        """Connects and warms up. Each process has a key of its own, so that none is left cold."""
        processes = len(self.pool.workers)
        connect = dataclasses.replace(load, processes=processes, clients_each=1, hold_us=0)
        self.finish(connect, self.start(connect, KEYS, now(), CONNECT_S))
        # Where clients will wait, the code that waits has to run too, and to subscribe.
        clients = load.clients_each if load.is_free else min(processes, 3)
        busy = dataclasses.replace(connect, clients_each=clients)
        seconds = self.pool.language.warm_up_s * load.warm_up_share
        end = after(0 if self.library in self.pool.warm else seconds)
        self.finish(busy, self.start(busy, load.keys(), end, GRACE_S))
        self.pool.warm.add(self.library)

    def round_trip_ms(self, end: int) -> float:
        """The median time of a PING on the clients' route, sampled until `end`."""
        samples = []
        with contextlib.closing(Client(self.ports[0])) as client:
            for left in range(sized(PINGS, 1), 0, -1):
                sent = now()
                client.call("PING")
                samples.append(now() - sent)
                time.sleep(seconds_until(end) / left)
        return statistics.median(samples) / 1000

    def measure_free(self, load: Workload) -> dict[str, float]:
        cpu = cpu_us(*self.servers)
        deadline = self.start(load, load.keys(), after(sized(load.seconds, 0)), GRACE_S)
        times = [own for report in self.finish(load, deadline) for own in report["times"]]
        cpu = cpu_us(*self.servers) - cpu
        if any(not own or len(own) % 3 for own in times):
            raise LibraryError("a request was never granted")
        figures = {"rate": free_rate(times)}
        if self.servers:
            figures["cpu_us"] = cpu / sum(len(own) // 3 for own in times)
        return figures

    def measure_contended(self, load: Workload) -> dict[str, float]:
        launched, end = now(), after(sized(load.lead_in_s + load.seconds, 0))
        deadline = self.start(load, itertools.repeat(next(KEYS)), end, GRACE_S)
        time.sleep(sized(load.lead_in_s, 0))
        start, cpu = now(), cpu_us(*self.servers)
        figures = {"ping_ms": self.round_trip_ms(end)} if load.delay_us else {}
        time.sleep(seconds_until(end))
        cpu = cpu_us(*self.servers) - cpu
        reports = self.finish(load, deadline)
        if SMOKE:
            # Each client acquires once, however long that takes.
            start, end = launched, now()
        if start >= end:
            raise LibraryError("the machine stalled for a whole round")
        times = [own for report in reports for own in report["times"]]
        figures |= summarize(times, start, end, deadline)
        if figures.pop("overlaps"):
            raise LibraryError("two clients held the lock at once")
        if SMOKE and figures["starved"]:
            raise LibraryError("a request was never granted")
        if figures["rate"] and self.servers:
            figures["cpu_us"] = cpu / (figures["rate"] * (end - start) / 1e6)
        if "jit_ms" in reports[0]:
            compiling_ms = statistics.mean(report["jit_ms"] for report in reports)
            figures["jit_share"] = compiling_ms * 1000 / (now() - launched)
        return figures


def race(load: Workload, entrants: dict[str, Entrant]) -> dict[str, dict[str, Any]]:
    """For each entrant, every figure by round; or under "failed" why it has none."""
    found: dict[str, dict[str, Any]] = {name: {} for name in entrants}
    running = list(entrants)
    prepared: set[str] = set()

    @contextlib.contextmanager
    def surviving(name: str) -> Iterator[None]:
        try:
            yield
        except LibraryError as error:
            print(f"{name} failed: {error}", flush=True)
            found[name] = {"failed": str(error)}
            running.remove(name)
            if isinstance(error, ProcessError):
                entrants[name].pool.restart()
                prepared.clear()

    measure = Entrant.measure_free if load.is_free else Entrant.measure_contended
    turns = itertools.count()
    for _ in range(sized(load.rounds, 1)):
        slices: dict[tuple[str, str], list[float]] = {}
        for turn in itertools.islice(turns, sized(load.slices, 1)):
            # The order alternates, so that a drift of the machine favours nobody.
            for name in running[:: -1 if turn % 2 else 1]:
                # All warm up first: loading one library can undo what was compiled for another.
                while not SMOKE and (cold := [each for each in running if each not in prepared]):
                    with surviving(cold[0]):
                        entrants[cold[0]].prepare(load)
                        prepared.add(cold[0])
                if name in running:
                    with surviving(name):
                        for figure, value in measure(entrants[name], load).items():
                            slices.setdefault((name, figure), []).append(value)
        for (name, figure), values in slices.items():
            if name in running:
                found[name].setdefault(figure, []).append(statistics.median(values))
    return found
