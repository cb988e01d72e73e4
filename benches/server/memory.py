"""The growth of `used_memory` for each held lock and each waiter."""

from collections.abc import Callable

from replies import is_ok, is_token
from scale import sized
from server.free_lock import package_owner, random_id
from server.usage import memory_bytes
from testkit import SocketServer, temporary, wait_until

# As with a million keys, the server's hash tables are then nearly full.
LOCKS, WAITERS = sized((125_000, 500), (100, 5))
BATCH = 100


def per_lock(
    flavour: str, acquire: Callable[[int], str], is_granted: Callable[[object], bool]
) -> float:
    with temporary(SocketServer, flavour=flavour) as server:
        client = server.control
        # What the first command allocates for good is not the memory of a lock.
        client.call(acquire(LOCKS))
        before = memory_bytes(server)
        for first in range(0, LOCKS, BATCH):
            client.send(acquire(first + number) for number in range(BATCH))
            for _ in range(BATCH):
                client.expect("an acquire", is_granted)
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


def by_module(number: int) -> str:
    return f"LOCK.ACQUIRE lock:{number:07} {package_owner(number)} 6000000"


def by_package(number: int) -> str:
    return f"{by_module(number)} REQID {random_id(number)}"


def by_set(number: int) -> str:
    return f"SET lock:{number:07} {random_id(number)} NX PX 6000000"


def measure(flavour: str) -> dict[str, float]:
    wait = f"LOCK.ACQUIRE bench {package_owner(0)} 6000000 BLOCK 0"
    return {
        "a lock as client libraries acquire it": per_lock(flavour, by_package, is_token),
        "the same without `REQID`": per_lock(flavour, by_module, is_token),
        "a key of `SET NX PX`": per_lock(flavour, by_set, is_ok),
        "a client in `BLOCK`": per_waiter(flavour, wait),
        "a client in `BLPOP`": per_waiter(flavour, "BLPOP list 0"),
    }
