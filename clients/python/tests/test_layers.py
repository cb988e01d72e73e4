"""Each layer uses only those below it, and only the adapter knows a Redis library."""

import ast
import asyncio
import pathlib
import threading

import pytest
import redis
import redis.asyncio
import wrapt

from redis_lock_client import Lock
from redis_lock_client._adapter.internals import ASSURED, OPTIONAL, REQUIRED

PACKAGE = pathlib.Path(__file__).parents[1] / "redis_lock_client"
# The layers, from the lowest to the highest.
LAYERS = [
    ["_errors", "_info", "_protocol"],
    ["_runtime"],
    ["_adapter"],
    ["_transport"],
    ["_lease"],
    ["_acquire"],
    ["_api"],
    ["__init__", "compat", "_redis_py", "testing"],
]
LEVELS = {name: level for level, names in enumerate(LAYERS) for name in names}
# `compat` and `_redis_py` may import redis-py because they extend its lock classes.
KNOW_LIBRARIES = {"_adapter", "compat", "_redis_py"}
NODES = [
    (path.relative_to(PACKAGE).with_suffix("").parts, node)
    for path in PACKAGE.rglob("*.py")
    for node in ast.walk(ast.parse(path.read_text()))
]


def imports():
    """Yields each import in the package, as the importing module and the absolute name that it
    imports.
    """
    for module, node in NODES:
        if isinstance(node, ast.Import):
            yield from ((module, alias.name.split(".")) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            start = [PACKAGE.name, *module[: -node.level]] if node.level else []
            path = start + (node.module.split(".") if node.module else [])
            yield from ((module, [*path, alias.name]) for alias in node.names)


def attributes():
    for module, node in NODES:
        match node:
            case ast.Attribute(attr=name):
                yield module, name
            case ast.Call(func=ast.Name("getattr" | "hasattr"), args=[_, ast.Constant(name), *_]):
                yield module, name


def test_no_layer_imports_one_above_it():
    own = [(module, path) for module, path in imports() if path[0] == PACKAGE.name]
    assert own
    assert [(module, path) for module, path in own if LEVELS[path[1]] > LEVELS[module[0]]] == []


def test_only_the_adapter_knows_a_library():
    users = {module[0] for module, path in imports() if path[0] in ("redis", "valkey")}
    names = {"errors", "connection_pool", "execute_command", "get_encoder", "raw", *REQUIRED}
    users |= {module[0] for module, name in attributes() if name in names}
    assert users == KNOW_LIBRARIES


def test_only_the_runtime_reads_the_clock():
    assert {module[0] for module, path in imports() if path[0] == "time"} == {"_runtime"}


def test_each_private_name_of_others_is_listed():
    own = {getattr(node, "name", None) or getattr(node, "id", None) for _, node in NODES}
    own |= {
        node.attr
        for _, node in NODES
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    }
    private = {name for _, name in attributes() if name[0] == "_" and not name.endswith("__")}
    assert private - own <= OPTIONAL.keys() | ASSURED


def test_the_optional_names_exist_in_the_newest_versions():
    async def main():
        gathering = asyncio.gather(asyncio.sleep(0))
        await gathering
        return [gathering, asyncio.current_task()]

    owners = [redis.Redis(), redis.Connection(), threading, threading.Thread, *asyncio.run(main())]
    owners += [wrapt.FunctionWrapper(print, print), redis.asyncio.Connection()]
    missing = {name for name in OPTIONAL if not any(hasattr(each, name) for each in owners)}
    # redis-py has replaced these by driver_info.
    assert missing <= {"lib_name", "lib_version"}


@pytest.mark.parametrize("name", ["connection", "sentinel_manager", "service_name"])
def test_a_missing_name_is_an_error_and_no_guess(monkeypatch, server, name):
    client = redis.Sentinel([("127.0.0.1", server.port)]).master_for("main")
    monkeypatch.delattr(client if name == "connection" else client.connection_pool, name)
    with pytest.raises(TypeError, match=f"not supported.*'{name}'"):
        Lock(client, "k", wait=0).acquire()
