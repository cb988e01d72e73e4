"""Refuses a pooled client after `select()`, whose locks would be in another database than its data.

redis-py keeps no record of that call, so this module wraps it, without changing its behaviour.
"""

import contextlib
import functools
import importlib.machinery
import importlib.util
from typing import Any

from .._errors import LockError
from .borrowed import must_borrow
from .library import library_of


def check_database(client: object) -> None:
    """Raises if the last `select()` on the client's pool has left the database of `db=`."""
    pool: Any = getattr(client, "connection_pool", None)
    selected = getattr(pool, "_redis_lock_selected", None)
    if selected is not None and selected != str(pool.connection_kwargs.get("db") or 0):
        raise LockError(
            f"select({selected}) changes only one connection of a pool, so this lock would not"
            f" exclude a client with db={selected}: create the client with db={selected}"
        )


def watch_select() -> None:
    """Call this on import, because programs select before they create their first lock."""
    for name in filter(_may_be_library, ("redis", "valkey")):
        for half in name, f"{name}.asyncio":
            with contextlib.suppress(ImportError, AttributeError):
                _record_select(getattr(importlib.import_module(half), name.title()), half != name)


def _may_be_library(name: str) -> bool:
    """The application may have a file or folder of the same name, whose code must not run."""
    with contextlib.suppress(ValueError):
        spec = importlib.util.find_spec(name)
        folders = list(spec.submodule_search_locations or ()) if spec else []
        return bool(importlib.machinery.PathFinder.find_spec(f"{name}.sentinel", folders))
    return False


def _record_select(kind: Any, is_async: bool) -> None:
    select = kind.select

    @functools.wraps(select)
    def wrapper(client: Any, index: int | str | bytes, **options: Any) -> object:
        # A pipeline raises TypeError here. It can select its database again before it ends.
        with contextlib.suppress(TypeError):
            if not must_borrow(library_of(client, is_async), client):
                number = index.decode("latin-1") if isinstance(index, bytes) else str(index)
                client.connection_pool._redis_lock_selected = number
        return select(client, index, **options)

    kind.select = wrapper
