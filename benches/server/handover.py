"""The server's part of a hand-over, with BLOCK over a Unix socket."""

import collections
import contextlib
import statistics
import time

from replies import is_one, is_token
from scale import sized
from server.usage import cpu_us
from testkit import Server, SocketServer, temporary

QUEUE_LENGTHS = sized((2, 100, 10_000), (2,))
ROUNDS, HAND_OVERS = sized((7, 1000), (1, 5))
LEASES, SHORT_LEASE_MS = sized(200, 2), 5


class Queue:
    """A holder, and `length` clients that wait behind it."""

    def __init__(self, server: Server, length: int) -> None:
        self.server = server
        self.clients = collections.deque(enumerate(server.connect() for _ in range(length + 1)))
        for owner, client in self.clients:
            # The server runs both before it replies, so the clients queue in this order.
            client.send(["PING", self.acquire(owner)])
            client.read()
        self.clients[0][1].expect("the first acquire", is_token)

    @staticmethod
    def acquire(owner: int) -> str:
        return f"LOCK.ACQUIRE bench owner-{owner} 6000000 BLOCK 0"

    def cpu_us_per_hand_over(self) -> float:
        before = cpu_us(self.server)
        for _ in range(HAND_OVERS):
            owner, holder = self.clients[0]
            holder.send([f"LOCK.RELEASE bench owner-{owner}", self.acquire(owner)])
            holder.expect("a release", is_one)
            self.clients.rotate(-1)
            self.clients[0][1].expect("a hand-over", is_token)
        return (cpu_us(self.server) - before) / HAND_OVERS


def by_queue_length(flavour: str) -> dict[str, float]:
    with contextlib.ExitStack() as stack:
        queues = {}
        for length in QUEUE_LENGTHS:
            server = temporary(SocketServer, "--maxclients", length + 100, flavour=flavour)
            queues[f"{length:,} waiters"] = Queue(stack.enter_context(server), length)
        rounds = [
            [queue.cpu_us_per_hand_over() for queue in queues.values()] for _ in range(ROUNDS)
        ]
    return dict(zip(queues, map(statistics.median, zip(*rounds, strict=True)), strict=True))


def after_expiry(flavour: str) -> dict[str, float]:
    """Milliseconds from the end of a lease until the next holder has its reply."""
    delays = []
    with temporary(SocketServer, flavour=flavour) as server:
        client = server.control
        for key in range(LEASES):
            hold = f"LOCK.ACQUIRE {key} holder {SHORT_LEASE_MS}"
            wait = f"LOCK.ACQUIRE {key} waiter 600000 BLOCK 0"
            client.send(["MULTI", hold, f"PEXPIRETIME {key}", "EXEC", wait])
            *_, (_, expires_ms) = (client.read() for _ in range(4))
            client.expect("a hand-over", is_token)
            delays.append(time.time() * 1000 - expires_ms)
    percentiles = statistics.quantiles(delays, n=100, method="inclusive")
    return {"median": percentiles[49], "p99": percentiles[98]}
