"""Follows `select()` on a pooled client, so that locks are in its database. Deprecated.

redis-py keeps no record of that call, and asking a pooled connection gives whichever database that
one happens to have. So the method is wrapped, and does what it did before.
"""

import contextlib
import functools
import importlib
import importlib.machinery
import importlib.util
import inspect
import sys
import weakref
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

_selected: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()


def options_of(pool: Any) -> Mapping[str, Any]:
    """The settings of a pool's connections, with the database that was last selected."""
    options: dict[str, Any] = pool.connection_kwargs
    # The nodes of an asyncio cluster stand in for pools, and cannot be hashed.
    if _selected and pool.__hash__ and pool in _selected:
        return options | {"db": _selected[pool]}
    return options


def follow_select() -> None:
    for name in filter(_may_be_library, ("redis", "valkey")):
        for half in name, f"{name}.asyncio":
            with contextlib.suppress(ImportError, AttributeError):
                kind = getattr(importlib.import_module(half), name.title())
                kind.select = _recording(kind.select)


def _may_be_library(name: str) -> bool:
    """Runs no code of a folder or file of the application's that has the same name."""
    if name in sys.modules:
        return True
    spec = importlib.util.find_spec(name)
    folders = list(spec.submodule_search_locations or ()) if spec else []
    parts = (f"{name}.{part}" for part in ("asyncio", "client", "sentinel"))
    return all(importlib.machinery.PathFinder.find_spec(part, folders) for part in parts)


def _recording(select: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(select)
    def wrapper(client: Any, index: int, **options: Any) -> object:
        def record(reply: object) -> object:
            # A pipeline returns itself, and a client's single connection says nothing of its pool.
            if reply is True and client.connection is None:
                _selected[client.connection_pool] = int(index)
            return reply

        async def record_later(call: Awaitable[object]) -> object:
            return record(await call)

        result = select(client, index, **options)
        return record_later(result) if inspect.iscoroutine(result) else record(result)

    return wrapper
