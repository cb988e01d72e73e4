"""Refuses a pooled client after `select()`, whose locks would be in another database than its data.

redis-py keeps no record of that call, so this module wraps it, without changing its behaviour.
"""

import contextlib
import functools
import sys
from collections.abc import Awaitable
from typing import Any

from .._errors import LockError
from .borrowed import must_borrow
from .library import library_of

# Each package imports this module right after the one with its client's class.
_LATER_MODULES = [
    f"{name}{half}.sentinel" for name in ("redis", "valkey") for half in ("", ".asyncio")
]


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
    """Call this on import, because programs select before they create their first lock.

    It must not import a Redis client, since gevent may patch only after this import.
    """
    for name in filter(sys.modules.__contains__, _LATER_MODULES):
        _ImportWatcher.find_spec(name)
    sys.meta_path.insert(0, _ImportWatcher)


class _ImportWatcher:
    """Finds no module, but sees when a client's class has been imported."""

    @staticmethod
    def find_spec(fullname: str, path: object = None, target: object = None) -> None:
        if fullname in _LATER_MODULES:
            module = sys.modules.get(fullname.replace("sentinel", "client"))
            with contextlib.suppress(AttributeError):
                kind = getattr(module, fullname.partition(".")[0].title())
                _record_select(kind, "asyncio" in fullname)


def _record_select(kind: Any, is_async: bool) -> None:
    select = kind.select

    @functools.wraps(select)
    def wrapper(client: Any, index: int | str | bytes, **options: Any) -> object:
        def record(reply: object) -> object:
            number = index.decode("latin-1") if isinstance(index, bytes) else str(index)
            client.connection_pool._redis_lock_selected = number
            return reply

        async def record_later(reply: Awaitable[object]) -> object:
            return record(await reply)

        reply = select(client, index, **options)
        # A pipeline raises TypeError here. It can select its database again before it ends.
        with contextlib.suppress(TypeError):
            if not must_borrow(library_of(client, is_async), client):
                return record_later(reply) if is_async else record(reply)
        return reply

    kind.select = wrapper
