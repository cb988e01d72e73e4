"""Starts real servers, proxies and clusters on loopback for tests, conformance and benchmarks.

Put tools/ on the module path to import the package. It needs only the standard library.
"""

from . import flavours
from .client import Client, ReplyError, info
from .cluster import Cluster
from .paths import MODULE, ROOT, SERVERS
from .process import Process, free_port
from .proxy import Proxy
from .sentinel import Sentinel
from .server import Server, SocketServer, temporary
from .tls import TlsServer
from .waits import TIMEOUT_S, wait_until

__all__ = [
    "MODULE",
    "ROOT",
    "SERVERS",
    "TIMEOUT_S",
    "Client",
    "Cluster",
    "Process",
    "Proxy",
    "ReplyError",
    "Sentinel",
    "Server",
    "SocketServer",
    "TlsServer",
    "flavours",
    "free_port",
    "info",
    "temporary",
    "wait_until",
]
