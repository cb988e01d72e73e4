"""A lock that stays exclusive although a server crashes and loses its data.

usage: server_loss.py [--without-lock]

It starts three servers of its own. Here `--without-lock` means a lock on only one of them, which
has no `lock.max-ttl` and comes back with an empty disk, like a recreated container.
"""

import contextlib

import redis
from common import PATIENCE_S, WITH_LOCK, conclude

from redis_lock_client import Lock, Quorum
from testkit import MODULE, Server, temporary

MODULES = (MODULE, MODULE.with_stem("libredis_quorum"))


def form_quorum(servers: list[Server]) -> None:
    nodes = ",".join(f"127.0.0.1:{server.port}" for server in servers)
    for server in servers:
        server.call("CONFIG", "SET", "quorum.nodes", nodes, "quorum.node-timeout", 1500)
        # These servers are new, so they have forgotten no lock.
        server.call("LOCK.QUIET", "END")


with contextlib.ExitStack() as stack:
    servers = [stack.enter_context(temporary(Server, modules=MODULES)) for _ in range(3)]
    form_quorum(servers)
    clients = [redis.Redis("127.0.0.1", server.port) for server in servers]
    store = Quorum(clients) if WITH_LOCK else clients[0]

    holder = Lock(store, "payout:17", wait=PATIENCE_S)
    holder.acquire()
    servers[0].crash()
    if not WITH_LOCK:
        for journal in servers[0].home.glob("*.journal"):
            journal.unlink()
        servers[0].start_again()

    rival = Lock(store, "payout:17", wait=PATIENCE_S)
    if not rival.inspect().locked:
        with rival:
            conclude("a second holder got the lock after the crash", False)
    was_held = holder.release()
    with rival:
        conclude("the lock outlived a server, and then passed on", was_held)
