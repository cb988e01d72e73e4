"""Warns when a lock waits for a key that never expires, such as the application's data."""

import functools
import math
from collections import deque
from collections.abc import Hashable

from .._adapter.library import Library
from .._protocol.commands import Holder
from .._protocol.info import is_blocked_for_ever
from .._protocol.request import Priority, Request
from .._runtime.base import Runtime
from .transport import Transport
from .warnings import Warnings

# How many seconds a call waits in the queue before its key is checked.
CHECK_DELAY = 2.0
MAX_KEYS = 100
FORGET_INTERVAL = 60.0
NEVER_EXPIRES = (
    "lock %s is blocked by a key that never expires, still waiting: the key holds data or another"
    " library's lock; if it is data, give the lock a different name"
)


class History:
    """Remembers which keys were checked, to limit the number of checks.

    Event loops share this object without a mutex, because a race only costs one more request.
    """

    def __init__(self) -> None:
        self.is_refused = False
        self.warned: set[bytes] = set()
        self._checked: set[bytes] = set()
        self._forget_at = -math.inf

    def admit(self, key: bytes, now: float) -> bool:
        if now >= self._forget_at:
            self._checked, self._forget_at = self.warned.copy(), now + FORGET_INTERVAL
        if self.is_refused or key in self._checked or len(self._checked) >= MAX_KEYS:
            return False
        self._checked.add(key)
        return True


@functools.lru_cache
def _history_of(_destination: Hashable) -> History:
    """Returns the history for a server.

    It is cached here because a session ends when it is idle.
    """
    return History()


class KeyCheck:
    def __init__(
        self,
        runtime: Runtime,
        library: Library,
        transport: Transport,
        warnings: Warnings,
        destination: Hashable,
    ) -> None:
        self._runtime = runtime
        self._library = library
        self._transport = transport
        self._warnings = warnings
        self._destination = destination
        # Only the first of these checks is in flight, so that a user who may not run LOCK.INFO is
        # refused only once.
        self._pending: deque[Holder] = deque()

    def start(self, holder: Holder) -> None:
        # Skip a client that is not thread-safe, because a worker cannot find out which database it
        # has selected.
        if not holder.borrowed or holder.borrowed.is_thread_safe:
            # Enqueue from a timer, because a signal handler could interrupt the caller's thread
            # half way.
            self._runtime.call_later(0, lambda: self._enqueue(holder))

    def _enqueue(self, holder: Holder) -> None:
        with self._runtime.mutex:
            if _history_of(self._destination).admit(holder.key, self._runtime.now()):
                self._pending.append(holder)
                if len(self._pending) == 1:
                    self._send(holder)

    def _send(self, holder: Holder) -> None:
        command = holder.info()
        self._transport.send(
            Request(holder, command, Priority.ACQUIRE, math.inf, self._on_reply, is_single=True)
        )

    def _on_reply(self, request: Request) -> None:
        holder, history = self._pending.popleft(), _history_of(self._destination)
        if isinstance(request.reply, Exception):
            history.is_refused |= self._library.is_forbidden(request.reply)
            if history.is_refused or self._library.is_transient(request.reply):
                self._pending.clear()
        elif is_blocked_for_ever(request.reply) and holder.key not in history.warned:
            history.warned.add(holder.key)
            self._warnings.add(NEVER_EXPIRES, holder.quoted_key)
        if self._pending:
            self._send(self._pending[0])
