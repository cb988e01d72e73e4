"""An in-memory lock server, for testing code that takes locks."""

import math
import os
import weakref
from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Any

from ._adapter.library import Client
from ._adapter.memory import UNSUPPORTED, Memory, MemoryTopology
from ._lease.events import wait_for_delivery
from ._lease.lease import Lease
from ._lease.release import GONE
from ._lease.timed_holds import TimedHold
from ._protocol.commands import random_id
from ._protocol.constants import GRACE
from ._protocol.info import text_of
from ._protocol.settings import check_flag
from ._protocol.table import Ask
from ._runtime.base import Runtime
from ._runtime.threads import ThreadRuntime, run
from ._transport.scheduler import OnDrop, Scheduled, Scheduler
from ._transport.session import ServerSession, SessionSource
from ._transport.subscriber import Subscriber

__all__ = ["MemoryServer"]

# How many seconds an idle worker thread waits for a job. It is short, so that threads end soon
# after a test.
_WORKER_IDLE = 0.05


if TYPE_CHECKING:
    # Inheriting from `Any` makes type checkers accept a `MemoryServer` for any class of client.
    _AnyClient: Any
else:
    _AnyClient = object


class MemoryServer(SessionSource, _AnyClient):  # type: ignore[misc]
    """Takes the place of a client or a `Quorum`, for threads and for asyncio.

        server = MemoryServer()
        with Lock(server, "lock:order:17"):
            assert server.held_keys() == ["lock:order:17"]

    It keeps locks and nothing else, and needs no closing. It passes all other commands, guarded
    ones too, on to `data`: a client such as `fakeredis.FakeRedis()`.
    """

    def __init__(self, data: Client | None = None) -> None:
        self._memory = Memory(data)
        self._holders = _Holders(self._memory)
        self._sessions: weakref.WeakValueDictionary[Hashable, ServerSession]
        self._sessions = weakref.WeakValueDictionary()

    def occupy(self, key: str | bytes) -> None:
        """Makes a simulated other process hold the key until `revoke`.

        Raises `ValueError` if the key is held already.
        """
        ask = Ask(random_id().encode(), b"somebody-else", math.inf)
        with self._memory.mutex:
            if not self._memory.table.acquire(_bytes_of(key), ask, Runtime.now()):
                raise ValueError(f"cannot occupy {key!r}: it is held")

    def revoke(self, key: str | bytes) -> None:
        """Ends every hold of the key, and tells the holders. Raises `ValueError` if it is free.

        When this returns, the listeners have had the event, unless they take over a second.
        """
        with self._memory.mutex:
            tokens = self._memory.table.revoke(_bytes_of(key), Runtime.now())
        if not tokens:
            raise ValueError(f"cannot revoke {key!r}: nobody holds it")
        self._holders.tell(tokens)
        run(wait_for_delivery(_shared_runtime((os.getpid(), ThreadRuntime.domain())), GRACE))

    def set_reachable(self, reachable: bool) -> None:
        """Starts an outage with False, and ends it with True.

        During an outage each request fails as if its connection were refused, and leases expire.
        """
        self._memory.is_reachable = check_flag("reachable", reachable)

    def held_keys(self) -> list[str]:
        """Returns the keys that are held now, sorted."""
        with self._memory.mutex:
            return [text_of(key) for key in self._memory.table.held_keys(Runtime.now())]

    def lock(
        self, name: str | bytes, *arguments: Any, lock_class: Any = None, **options: Any
    ) -> Any:
        """Like `client.lock()`.

        A `lock_class` from `redis_lock_client.compat` locks on this server, and any other call goes
        to `data`.
        """
        if hasattr(lock_class, "renewed_ttl"):
            return lock_class(self, name, *arguments, **options)
        data = self._data("lock() without a lock_class of compat")
        return data.lock(name, *arguments, lock_class=lock_class, **options)

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Passes a command on to `data`, or raises `NotImplementedError`."""
        return self._memory.pass_on(*args, **options)

    def __getattr__(self, name: str) -> Any:
        # `copy` and `pickle` look up private names before `_memory` exists, which would recurse.
        if name.startswith("_") or self._memory.data is None:
            raise AttributeError(UNSUPPORTED.format(f"{name}()"))
        return getattr(self._memory.data, name)

    # Python does not call `__getattr__` for special methods, so these forward to `data` explicitly.

    def __getitem__(self, key: str | bytes) -> Any:
        return self._data("[key]")[key]

    def __setitem__(self, key: str | bytes, value: Any) -> None:
        self._data("[key]")[key] = value

    def __delitem__(self, key: str | bytes) -> None:
        del self._data("[key]")[key]

    def __contains__(self, key: str | bytes) -> bool:
        return key in self._data("in")

    def __enter__(self) -> MemoryServer:
        self._data("with").__enter__()
        return self

    def __exit__(self, *error: object) -> None:
        self._data("with").__exit__(*error)

    async def __aenter__(self) -> MemoryServer:
        await self._data("async with").__aenter__()
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._data("async with").__aexit__(*error)

    def _data(self, use: str) -> Any:
        if self._memory.data is None:
            raise NotImplementedError(UNSUPPORTED.format(use))
        return self._memory.data

    def _session(self, kind: type[Runtime]) -> ServerSession:
        key = os.getpid(), kind.domain()
        with self._memory.mutex:
            if not (session := self._sessions.get(key)):
                runtime = kind() if kind.is_async else _shared_runtime(key)
                session = self._sessions[key] = _MemorySession(runtime, self._memory, self._holders)
            return session


# Keyed by process id and `Runtime.domain()`. All servers share a runtime, so that tests which leave
# locks held do not each leave threads behind.
_runtimes: dict[Hashable, Runtime] = {}


def _shared_runtime(key: Hashable) -> Runtime:
    return _runtimes.setdefault(key, ThreadRuntime(_WORKER_IDLE))


class _MemorySession(ServerSession):
    def __init__(self, runtime: Runtime, memory: Memory, holders: _Holders) -> None:
        topology = MemoryTopology(runtime, memory)
        super().__init__(runtime, topology)
        self.scheduler = _WatchedScheduler(self, holders)
        self.subscriber = _BriefSubscriber(self, topology, memory)
        self._memory = memory

    def can_wait(self) -> bool:
        return super().can_wait() and not self._memory.mutex._is_owned()  # type: ignore[attr-defined]

    def _plan_sweep(self) -> None:
        """Does nothing: in-memory connections need no closing, and a timer would keep a thread
        alive.
        """


class _BriefSubscriber(Subscriber):
    """A subscriber that stops as soon as nobody waits, so that its thread can end."""

    def __init__(self, session: ServerSession, topology: MemoryTopology, memory: Memory) -> None:
        super().__init__(session.runtime, topology, session.transport)
        self._memory = memory

    def remove(self, request_id: str) -> None:
        super().remove(request_id)
        self._linger_until = 0.0
        connection = self._memory.subscribers.get(self.channel.encode())
        if connection and not self.has_waiters:
            connection.deliver(None)


class _Holders:
    """Notifies leases at once when they are revoked.

    With a real server they find out at their next renewal.
    """

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._timed: weakref.WeakSet[TimedHold] = weakref.WeakSet()
        self._leases: weakref.WeakSet[Lease] = weakref.WeakSet()
        self._revoked: set[int] = set()

    def add(self, lease: Lease) -> None:
        with self._memory.mutex:
            self._leases.add(lease)
            # `revoke` may have run between the grant and the creation of this lease.
            is_revoked = lease.token in self._revoked
        if is_revoked:
            lease.note_gone()
            lease.session.runtime.call_later(0, lease.lose)

    def add_timed(self, hold: TimedHold) -> None:
        with self._memory.mutex:
            self._timed.add(hold)

    def tell(self, tokens: list[int]) -> None:
        with self._memory.mutex:
            watches = [hold.watch for hold in self._timed if hold.watch.token in tokens]
            self._revoked.update(tokens)
            leases = [lease for lease in self._leases if lease.token in tokens]
        for watch in watches:
            watch.end("lost", GONE)
        for lease in leases:
            # Mark the lease as gone now. If its event loop is on another thread, `lose` runs only
            # later.
            lease.note_gone()
            lease.session.runtime.call_from_any_thread(lease.lose)


class _WatchedScheduler(Scheduler):
    """A scheduler that registers each lease with `_Holders`, and cancels the timers of ended
    leases.

    A timer that is left over would keep a thread alive.
    """

    def __init__(self, session: ServerSession, holders: _Holders) -> None:
        super().__init__(session.runtime, session.warnings)
        self._holders = holders
        self._timers: dict[float, Callable[[], None]] = {}

    def add(
        self, lease: Scheduled, due: float, renewed_key: bytes | None, on_drop: OnDrop = None
    ) -> None:
        super().add(lease, due, renewed_key, on_drop)
        if isinstance(lease, Lease):
            self._holders.add(lease)
        elif isinstance(lease, TimedHold):
            self._holders.add_timed(lease)

    def remove(self, lease: Scheduled, due: float) -> None:
        super().remove(lease, due)
        if isinstance(self._runtime, ThreadRuntime) and not self._groups.get(due):
            # Remove the group before its timer. In the other order a signal could leave a group
            # without a timer, and a lease that joined it would never be renewed.
            self._groups.pop(due, None)
            if timer := self._timers.pop(due, None):
                self._runtime.cancel_call(timer)

    def _set_timer(self, due: float) -> None:
        def wake() -> None:
            self._timers.pop(due, None)
            self._wake(due)

        self._timers[due] = wake
        self._runtime.call_later(due - self._runtime.now(), wake)


def _bytes_of(key: str | bytes) -> bytes:
    if not isinstance(key, (str, bytes)):
        raise TypeError(f"key must be str or bytes, not {key!r}")
    return key.encode() if isinstance(key, str) else key
