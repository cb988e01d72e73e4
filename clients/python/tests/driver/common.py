"""Clients, settings and replies, for both kinds of driver."""

import importlib
import json
import os
import sys

from redis_lock_client import Deadlock, LockBusy, LockClosed, LockLost, QueueFull

OK = {"ok": True}
ERRORS = {
    Deadlock: "deadlock",
    LockBusy: "busy",
    LockLost: "lost",
    QueueFull: "queue-full",
    LockClosed: "closed",
}


def reply(request, fields):
    # In one write, since threads reply side by side.
    line = json.dumps({"id": request["id"], **fields}) + "\n"
    os.write(sys.stdout.fileno(), line.encode())


def failure(error):
    name = next((name for kind, name in ERRORS.items() if isinstance(error, kind)), "other")
    return {"error": name, "text": f"{type(error).__name__}: {error}"}


def create_client(request):
    name = os.environ.get("LIBRARY", "redis")
    module = importlib.import_module(f"{name}.asyncio" if request["client"] == "asyncio" else name)
    host, port = request["host"], request["port"]
    if request["kind"] == "sentinel":
        return module.Sentinel([(host, port)]).master_for("main")
    settings = {"password": request["password"]}
    if request["tls_ca"]:
        settings.update(ssl=True, ssl_ca_certs=request["tls_ca"])
    if request.get("pool"):
        settings.update(max_connections=request["pool"])
    kind = name.title() + ("Cluster" if request["kind"] == "cluster" else "")
    return getattr(module, kind)(host=host, port=port, **settings)


def settings_of(request):
    times = [name for name in ("ttl", "wait", "keep") if request.get(name) is not None]
    sharing = {name: request[name] for name in ("shared", "limit") if name in request}
    return {name: request[name] / 1000 for name in times} | sharing


def keys_of(request):
    return [f"{request['prefix']}{number}" for number in range(request["count"])]
