"""Detects patches of a client that may change a command's key.

Known tracers do not count, because they pass commands on unchanged.
"""

import functools
from types import FunctionType, MethodType
from typing import Any

from .library import Library

# Sentry, OpenTelemetry, Datadog, New Relic and Elastic.
TRACERS = frozenset({"sentry_sdk", "opentelemetry", "ddtrace", "newrelic", "elasticapm"})


def may_change_keys(library: Library, client: Any) -> bool:
    """Whether commands pass through code that the package's own connections would skip."""
    if _is_untouched(library, client):
        return False
    methods = [
        client.__dict__.get("execute_command"),
        _method_of(client.__class__, "execute_command"),
        _method_of(client.__class__, "_execute_command"),
    ]
    if pool := getattr(client, "connection_pool", None):
        methods.append(_method_of(pool.__class__, "get_connection"))
        if isinstance(pool.connection_class, type):
            methods.append(_method_of(pool.connection_class, "send_command"))
    return not all(method is None or _keeps_keys(library, client, method) for method in methods)


def sends_unseen(library: Library, raw: Any) -> bool:
    """Whether a connection's I/O methods are the library's own, without hooks."""
    methods = raw.pack_commands, raw.send_packed_command, raw.read_response
    return _are_own(library, raw, methods)


def _is_untouched(library: Library, client: Any) -> bool:
    """Whether the client has no patches at all. This fast check runs on each acquisition."""
    if (pool := getattr(client, "connection_pool", None)) is None:
        return False
    execute = client.execute_command
    send = getattr(pool.connection_class, "send_command", None)
    return (
        _are_own(library, client, (execute, getattr(client, "_execute_command", execute)))
        and _are_own(library, pool, (getattr(pool, "get_connection", None),))
        and type(send) is FunctionType
        and _package_of_function(send) == library.name
    )


def _are_own(library: Library, owner: object, methods: tuple[Any, ...]) -> bool:
    for method in methods:
        if type(method) is not MethodType or method.__self__ is not owner:
            return False
        function = method.__func__
        if type(function) is not FunctionType or _package_of_function(function) != library.name:
            return False
    return True


def _method_of(kind: type, name: str) -> object:
    for base in kind.__mro__:
        if (method := vars(base).get(name)) is not None:
            return method
    return None


def _keeps_keys(library: Library, client: Any, method: Any) -> bool:
    """Whether a method is the library's own, or is wrapped only by known tracers."""
    # A wrapper can copy a function's name, module and `__class__`, but not its type and globals.
    if type(method) is MethodType:
        return method.__self__ is client and _keeps_keys(library, client, method.__func__)
    if type(method) is FunctionType:
        package = _package_of(method)
        if package not in TRACERS:
            return package == library.name
        # Sentry keeps the method that it replaces in a closure.
        inner = [cell.cell_contents for cell in method.__closure__ or ()]
        others = (each for each in inner if callable(each) and not isinstance(each, type))
        return all(each is method or _keeps_keys(library, client, each) for each in others)
    # The other tracers wrap the method with wrapt.
    wrapper = getattr(method, "_self_wrapper", None)
    return _package_of(wrapper) in TRACERS and _keeps_keys(library, client, method.__wrapped__)


def _package_of(function: Any) -> str:
    if type(function) is functools.partial:
        function = function.func
    if type(function) is MethodType:
        function = function.__func__
    return _package_of_function(function) if type(function) is FunctionType else ""


@functools.lru_cache
def _package_of_function(function: FunctionType) -> str:
    name: str = function.__globals__.get("__name__", "")
    return name.partition(".")[0]
