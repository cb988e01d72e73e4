"""Clients, settings and replies, for both kinds of driver."""

import functools
import importlib
import json
import os
import sys

from redis_lock_client import Deadlock, LockBusy, LockClosed, LockLost, QueueFull, Quorum
from redis_lock_client.testing import MemoryServer

from . import tracers

OK = {"ok": True}
ERRORS = {
    Deadlock: "deadlock",
    LockBusy: "busy",
    LockLost: "lost",
    QueueFull: "queue-full",
    LockClosed: "closed",
}


def reply(request, fields):
    # Send the line in one write, so that the replies of concurrent threads do not interleave.
    line = json.dumps({"id": request["id"], **fields}) + "\n"
    os.write(sys.stdout.fileno(), line.encode())


def failure(error):
    name = next((name for kind, name in ERRORS.items() if isinstance(error, kind)), "other")
    return {"error": name, "text": f"{type(error).__name__}: {error}"}


@functools.cache
def prepare(flavour, kind):
    """Applies the tracer or patch of this client flavour, as an application would.

    The tracers send nothing.
    """
    if flavour == "sentry":
        tracers.start_sentry()
    elif flavour == "opentelemetry":
        tracers.start_opentelemetry()
    elif flavour == "patched":
        execute = kind.execute_command
        kind.execute_command = lambda *arguments, **options: execute(*arguments, **options)


def create_client(request):
    name = os.environ.get("LIBRARY", "redis")
    flavour, _, runtime = request["client"].rpartition("-")
    module = importlib.import_module(f"{name}.asyncio" if runtime == "asyncio" else name)
    prepare(flavour, getattr(module, name.title()))
    host, port = request["host"], request["port"]
    if request["kind"] == "sentinel":
        sentinel = module.Sentinel([(host, port)])
        return (sentinel.slave_for if request.get("replica_reads") else sentinel.master_for)("main")
    settings = {"password": request["password"]}
    if flavour == "single":
        settings.update(single_connection_client=True)
    if request.get("replica_reads"):
        settings.update(read_from_replicas=True)
    if request["tls_ca"]:
        settings.update(ssl=True, ssl_ca_certs=request["tls_ca"])
    if request.get("pool"):
        settings.update(max_connections=request["pool"])
    kind = name.title() + ("Cluster" if request["kind"] == "cluster" else "")
    return getattr(module, kind)(host=host, port=port, **settings)


def connect(request):
    """Returns the Redis clients, and the object to pass to locks: a client, a quorum or a
    `MemoryServer`.
    """
    if request["kind"] == "memory":
        return [], MemoryServer()
    if request["kind"] != "quorum":
        client = create_client(request)
        return [client], client
    clients = [create_client(request | {"port": port}) for port in request["ports"]]
    return clients, Quorum(clients)


def control(server, request):
    """Runs a request that controls a `MemoryServer`, such as `occupy` or `revoke`."""
    if request["op"] == "held_keys":
        return {"keys": server.held_keys()}
    getattr(server, request["op"])(request.get("key", request.get("reachable")))
    return OK


def granted(request, lock):
    """The answer to an acquisition. `lock` is None after a busy try."""
    if "keys" in request:
        return {"tokens": lock and lock.tokens}
    return {"token": lock and lock.token}


def describe(info):
    grants = [
        {"owner": each.owner, "token": each.token, "ttl": each.ttl and round(each.ttl * 1000)}
        for each in info.grants
    ]
    permits = [each.permits for each in info.grants]
    return {"locked": info.locked, "waiters": info.waiters, "grants": grants, "permits": permits}


def result_of_work(request):
    if request["fail"]:
        raise RuntimeError("work failed")
    return 42


def settings_of(request):
    names = "ttl", "wait", "keep", "hold_at_least", "hold_at_most", "failover_timeout"
    times = [name for name in names if request.get(name) is not None]
    plain = "shared", "limit", "permits", "renew", "reentrant"
    others = {name: request[name] for name in plain if name in request}
    return {name: request[name] / 1000 for name in times} | others


def keys_of(request):
    return [f"{request['prefix']}{number}" for number in range(request["count"])]
