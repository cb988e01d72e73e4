"""Each private or undocumented name that the package relies on, and what happens without it.

Tested with redis-py 5.0 to 8.2, valkey-py 6.2 and Python 3.15.
"""

from typing import Any

# The package needs these attributes to find the right key or primary, so `require` raises if one is
# missing.
REQUIRED = {
    "connection": "whether a client has a single connection, which may have selected a database",
    "sentinel_manager": "the Sentinels of a pool",
    "service_name": "the name under which Sentinel knows the primary",
    "nodes_manager": "the nodes of a cluster",
    "nodes_cache": "the nodes of a cluster",
    "startup_nodes": "the nodes of a cluster",
    "slots_cache": "the primary of each slot",
    "remap_host_port": "the address under which a node can be reached",
    "redis_connection": "the settings of a cluster's connections",
    "valkey_connection": "the settings of a cluster's connections",
}

# Every re-entrant lock has this method, also gevent's, because `threading.Condition` calls it.
ASSURED = {"_is_owned"}

# If one of these names is missing, the package stays safe and falls back as described.
OPTIONAL = {
    # Names in redis-py and valkey-py.
    "_execute_command": "is not examined, since no command can pass through it",
    "_single_connection_client": "only the caller's thread uses a single connection",
    "single_connection_lock": "only the caller's thread uses a single connection",
    "lib_name": "a new connection may send CLIENT SETINFO",
    "lib_version": "a new connection may send CLIENT SETINFO",
    "driver_info": "a new connection may send CLIENT SETINFO",
    "_sock": "each request goes through a worker",
    "_parser": "each request goes through a worker, and a RESP3 parser is not replaced",
    "_reader": "each request goes through a worker",
    "_writer": "each request goes through a worker",
    # A name in wrapt, the library with which most tracers wrap a method.
    "_self_wrapper": "the wrapper counts as one that may change keys",
    # Names in Python's standard library. Cancellation also relies on `gc.get_referents` of
    # suspended coroutines.
    "_bootstrap": "a finalizer on one of the package's threads waits for its release",
    "_register_atexit": "a child of `multiprocessing` ends without waiting for its releases",
    "_delete": "a thread that began before gevent's patch ends with a KeyError in the log",
    "_children": "the clean-up of work inside `gather` is cancelled again",
    "_fut_waiter": "a lost generator is looked for by polling",
}

# The parser classes that read only RESP3, each with its counterpart for RESP2. If a name is
# missing, the parser is not replaced, and a request for a busy lock times out.
RESP2_PARSERS = {"_RESP3Parser": "_RESP2Parser", "_AsyncRESP3Parser": "_AsyncRESP2Parser"}


def require(owner: object, name: str) -> Any:
    try:
        return getattr(owner, name)
    except AttributeError:
        raise TypeError(
            f"this version of the Redis client is not supported: {type(owner).__name__} has no"
            f" attribute {name!r}, which gives {REQUIRED[name]}"
        ) from None
