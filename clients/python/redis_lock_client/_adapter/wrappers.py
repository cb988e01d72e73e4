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
    pack, send, read = raw.pack_commands, raw.send_packed_command, raw.read_response
    return (
        type(pack) is type(send) is type(read) is MethodType
        and pack.__self__ is send.__self__ is read.__self__ is raw
        and type(pack.__func__) is type(send.__func__) is type(read.__func__) is FunctionType
        and _are_own(library, pack.__func__, send.__func__, read.__func__)
    )


def _is_untouched(library: Library, client: Any) -> bool:
    """Whether the client has no patches at all. This fast check runs on each acquisition."""
    if (pool := getattr(client, "connection_pool", None)) is None:
        return False
    execute = client.execute_command
    inner: Any = getattr(client, "_execute_command", execute)
    get: Any = getattr(pool, "get_connection", None)
    send = getattr(pool.connection_class, "send_command", None)
    return (
        type(execute) is type(inner) is type(get) is MethodType
        and execute.__self__ is inner.__self__ is client
        and get.__self__ is pool
        and type(execute.__func__) is type(inner.__func__) is type(get.__func__) is FunctionType
        and type(send) is FunctionType
        and _are_own(library, execute.__func__, inner.__func__, get.__func__, send)
    )


# The functions are the cache's key, so a patch that is installed later is noticed. Callers pass
# only plain functions: another callable may be unhashable, or compare equal to what it wraps.
@functools.lru_cache
def _are_own(library: Library, *functions: FunctionType) -> bool:
    return all(_package_of_function(function) == library.name for function in functions)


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
