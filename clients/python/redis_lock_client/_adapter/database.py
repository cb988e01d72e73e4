"""Records `select()` calls on pooled clients, so that locks use that database. Deprecated.

redis-py keeps no record of the call, and the connections of a pool may each have a different
database. So this module wraps `select`, without changing its behaviour.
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
    """Whether `name` looks like the real Redis library, judged without importing it.

    The application may have a file or folder of the same name, whose code must not run.
    """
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
            # Ignore a pipeline, which returns itself, and a single-connection client, whose SELECT
            # does not apply to its pool.
            if reply is True and client.connection is None:
                _selected[client.connection_pool] = int(index)
            return reply

        async def record_later(call: Awaitable[object]) -> object:
            return record(await call)

        result = select(client, index, **options)
        return record_later(result) if inspect.iscoroutine(result) else record(result)

    return wrapper
