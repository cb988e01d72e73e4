"""The growth of `used_memory` for each held lock and each waiter."""

from collections.abc import Callable

from replies import is_ok, is_token
from scale import sized
from server.usage import memory_bytes
from testkit import SocketServer, temporary, wait_until

# As with a million keys, the server's hash tables are then nearly full.
LOCKS, WAITERS = sized((125_000, 500), (100, 5))
BATCH = 100
OWNER = "3f2c8e5a-95b4-4f0e-9d55-0f2b7a1c6d3e"


def per_lock(flavour: str, acquire: str, is_granted: Callable[[object], bool]) -> float:
    with temporary(SocketServer, flavour=flavour) as server:
        client = server.control
        # What the first command allocates for good is not the memory of a lock.
        client.call(acquire.format(LOCKS))
        before = memory_bytes(server)
        for first in range(0, LOCKS, BATCH):
            client.send(acquire.format(first + number) for number in range(BATCH))
            for _ in range(BATCH):
                client.expect(acquire, is_granted)
        return (memory_bytes(server) - before) / LOCKS


def per_waiter(flavour: str, wait: str) -> float:
    with temporary(SocketServer, flavour=flavour) as server:
        server.call("LOCK.ACQUIRE", "bench", "holder", 6_000_000)
        before = memory_bytes(server)
        clients = [server.connect() for _ in range(WAITERS)]
        for client in clients:
            client.send([wait])
        wait_until("all wait", lambda: int(server.info("clients")["blocked_clients"]) == WAITERS)
        return (memory_bytes(server) - before) / WAITERS


def measure(flavour: str) -> dict[str, float]:
    lock = f"lock:{{:07}} {OWNER}"
    return {
        "a held lock": per_lock(flavour, f"LOCK.ACQUIRE {lock} 6000000", is_token),
        "a key of `SET NX PX`": per_lock(flavour, f"SET {lock} NX PX 6000000", is_ok),
        "a client in `BLOCK`": per_waiter(flavour, f"LOCK.ACQUIRE bench {OWNER} 6000000 BLOCK 0"),
        "a client in `BLPOP`": per_waiter(flavour, "BLPOP list 0"),
    }
