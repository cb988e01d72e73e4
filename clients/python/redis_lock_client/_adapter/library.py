"""Access to the classes and errors of redis-py, or of its fork valkey-py, which has the same
layout.
"""

import functools
import importlib
from typing import Any, Protocol, cast

from .._protocol.replies import code_of
from .internals import RESP2_PARSERS


class Client(Protocol):
    """`Redis` or `RedisCluster` of redis-py, or `Valkey` or `ValkeyCluster` of valkey-py."""

    def execute_command(self, *args: Any, **options: Any) -> Any: ...


class Library:
    """The classes and errors of one Redis library, for either its blocking or its asyncio API."""

    def __init__(self, name: str, is_async: bool) -> None:
        half = f"{name}.asyncio" if is_async else name
        module = importlib.import_module(half)
        self.name = name
        self.client = getattr(module, name.title())
        self.cluster = getattr(module, f"{name.title()}Cluster")
        self.pool = module.ConnectionPool
        self.blocking_pool = module.BlockingConnectionPool
        self.sentinel_pool = module.SentinelConnectionPool
        self.tls_connection = module.SSLConnection
        self.sentinel_connection = module.SentinelManagedConnection
        self.pipelines = (module.client.Pipeline, module.cluster.ClusterPipeline)
        self.errors = importlib.import_module(f"{name}.exceptions")
        self._connection_module = module.connection
        self._base_error = getattr(self.errors, f"{name.title()}Error")
        self._cluster_error = getattr(self.errors, f"{name.title()}ClusterException")

        class ReplyTimeout(self.errors.TimeoutError, TimeoutError):  # type: ignore[name-defined,misc]
            """A timeout that both the library's `TimeoutError` and Python's built-in one catch."""

            def __reduce__(self) -> tuple[Any, ...]:
                # Process pools pickle errors, and cannot import a local class.
                return ReplyTimeout.__bases__[0], self.args

        self.timeout: type[Exception] = ReplyTimeout

    def is_cluster(self, client: object) -> bool:
        kind: type = client.__class__
        return _inherits(kind, self.cluster)

    def unreachable(self, text: str) -> Exception:
        return cast(Exception, self.errors.ConnectionError(text))

    def error_reply(self, text: str) -> Exception:
        return cast(Exception, self.errors.ResponseError(text))

    def uses_tls(self, connection_class: object) -> bool:
        return self.tls_connection in getattr(connection_class, "__mro__", ())

    def resp2_parser_for(self, parser: object) -> type | None:
        """Returns the class that replaces a RESP3 parser, or None for any other parser."""
        for resp3, resp2 in RESP2_PARSERS.items():
            if isinstance(parser, getattr(self._connection_module, resp3, ())):
                return getattr(self._connection_module, resp2, None)
        return None

    def is_own(self, error: Exception) -> bool:
        """Whether this error can come from a Redis request, as opposed to a signal handler."""
        return isinstance(error, self._base_error) or self.is_transient(error)

    def is_move(self, error: Exception) -> bool:
        """Whether a redirection is a permanent MOVED, as opposed to an ASK for a migrating slot."""
        return isinstance(error, self.errors.MovedError)

    def is_timeout(self, error: Exception) -> bool:
        return isinstance(error, (self.errors.TimeoutError, TimeoutError))

    def is_reply(self, error: object) -> bool:
        """Whether this error is a reply from the server, so that the request cannot still be in
        transit.
        """
        return isinstance(error, (self.errors.ResponseError, self.errors.BusyLoadingError))

    def is_forbidden(self, error: Exception) -> bool:
        """Whether an ACL or a proxy does not allow the command."""
        return isinstance(error, self.errors.NoPermissionError) or "unknown command" in str(error)

    def is_demotion(self, error: Exception) -> bool:
        """Whether an error reply suggests that another server is the primary now."""
        classes = (self.errors.ReadOnlyError, self.errors.ClusterDownError)
        return isinstance(error, classes) or code_of(error) in ("NOREPLICAS", "MASTERDOWN")

    def is_transient(self, error: Exception) -> bool:
        errors = self.errors
        if isinstance(error, (errors.AuthenticationError, errors.AuthorizationError)):
            return False
        if code_of(error) == "NOQUORUM":
            return "lock.quorum-max-ttl allows" not in str(error)
        classes = (errors.ConnectionError, errors.TimeoutError, errors.TryAgainError, OSError)
        return (
            isinstance(error, (*classes, errors.ClusterError, self._cluster_error))
            or self.is_demotion(error)
            or code_of(error) in ("BUSY", "UNBLOCKED", "CLUSTERDOWN", "TRYAGAIN")
            # The libraries map only a standalone server's wording of this error to
            # `ConnectionError`, not a cluster's.
            or str(error).startswith("max number of clients")
        )


# isinstance() is slow for a class that has a protocol among its bases.
@functools.lru_cache
def _inherits(kind: type, base: type) -> bool:
    return base in kind.__mro__


@functools.lru_cache
def _library_of(kind: type, is_async: bool) -> Library:
    packages = {base.__module__.partition(".")[0] for base in kind.__mro__}
    for name in packages & {"redis", "valkey"}:
        library = Library(name, is_async)
        if issubclass(kind, library.pipelines):
            raise TypeError("client must not be a pipeline: pass the client that made it")
        if issubclass(kind, (library.client, library.cluster)):
            return library
    wanted = "an asyncio" if is_async else "a blocking"
    raise TypeError(f"client must be {wanted} client of redis-py or valkey-py, not {kind}")


def library_of(client: object, is_async: bool) -> Library:
    # Unlike type(), __class__ sees through the lazy proxies of Flask and Django.
    kind: type = client.__class__
    return _library_of(kind, is_async)


def pool_of(client: object) -> object:
    """Returns the client's connection pool, or the client if it has none.

    `close` applies to this object.
    """
    return getattr(client, "connection_pool", client)


def decode_as(client: Any, reply: object) -> object:
    """Decodes a reply from the package's own connection to text, if the client has
    `decode_responses`.
    """
    if isinstance(reply, list):
        return [decode_as(client, each) for each in reply]
    return client.get_encoder().decode(reply)
