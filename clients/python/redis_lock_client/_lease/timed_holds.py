"""Reports the end of a `RedisPyLock` that has a timeout, if there is a listener.

The package keeps no `Lease` for such a lock, because any object with the token may extend or
release it. A `TimedHold` follows what this process learns of the lock, and sends nothing.
"""

import functools
import math
import weakref

from .._protocol.commands import Holder
from .._protocol.replies import with_ttl
from .._runtime.base import Runtime
from .._transport.session import Session
from .lease import FIXED_LEASE_OVER
from .release import GONE
from .watch import Watch

# Keyed by session, key and owner, with the latest grant last.
_holds: dict[tuple[Session, bytes, bytes], list[TimedHold]] = {}
# The runtimes that will call `_abandon_all` when their event loop shuts down.
_hooked: weakref.WeakSet[Runtime] = weakref.WeakSet()


class TimedHold:
    def __init__(self, session: Session, holder: Holder, watch: Watch) -> None:
        self.watch = watch
        self._session = session
        self._name = session, holder.key, holder.owner
        self._ttl_ms = holder.ttl_ms
        self._end = 0.0

    def start(self, end: float) -> None:
        runtime = self._session.runtime
        with runtime.mutex:
            if runtime not in _hooked:
                _hooked.add(runtime)
                runtime.at_shutdown(functools.partial(_abandon_all, runtime))
            _holds.setdefault(self._name, []).append(self)
            self.move_end(end)

    def move_end(self, end: float) -> None:
        """Records a new end of the lease.

        An `end` of 0 means that the server no longer has the lock.
        """
        with self._session.runtime.mutex:
            if self not in _holds.get(self._name, ()):
                return
            self._session.scheduler.remove(self, self._end)
            self._end = end
            if not end:
                self._lose(GONE)
            elif end < math.inf:
                self._session.scheduler.add(self, end, None)

    def stop(self) -> None:
        with self._session.runtime.mutex:
            self._session.scheduler.remove(self, self._end)
            if others := [hold for hold in _holds.pop(self._name, ()) if hold is not self]:
                _holds[self._name] = others
            self._end = 0.0

    def on_due(self, due: float) -> None:
        with self._session.runtime.mutex:
            if due == self._end:
                self._lose(with_ttl(FIXED_LEASE_OVER, self._ttl_ms))

    def _lose(self, cause: str) -> None:
        self.stop()
        self.watch.end("lost", cause)


async def _abandon_all(runtime: Runtime) -> None:
    """Ends the holds whose timers will never fire, so that `_holds` does not keep their loop."""
    for (session, _, _), holds in _holds.copy().items():
        if session.runtime is runtime:
            for hold in holds:
                hold.stop()
                hold.watch.end("abandoned", "its event loop has ended")


def timed_hold_of(session: Session, key: bytes, owner: bytes) -> TimedHold | None:
    holds = _holds.get((session, key, owner)) if _holds else None
    return holds[-1] if holds else None
