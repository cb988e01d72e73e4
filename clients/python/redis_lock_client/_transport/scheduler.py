"""Wakes leases for their next renewal or their end. Leases that are due together share a timer."""

import weakref
from typing import Protocol

from .._protocol.commands import quote
from .._runtime.base import Runtime
from .warnings import Warnings

DROPPED_LOCK = (
    "lock %s is no longer renewed: nothing refers to its object; keep it until the release"
)


class Scheduled(Protocol):
    def on_due(self, due: float) -> None: ...


class Scheduler:
    def __init__(self, runtime: Runtime, warnings: Warnings) -> None:
        self._warnings = warnings
        self._runtime = runtime
        # Weak, so that a lock which nobody can release any more expires. Each has the key to warn
        # of in that case, or None if it is meant to expire.
        self._groups: dict[float, dict[weakref.ref[Scheduled], bytes | None]] = {}

    def add(self, lease: Scheduled, due: float, renewed_key: bytes | None) -> None:
        with self._runtime.mutex:
            if due not in self._groups:
                self._set_timer(due)
                self._groups[due] = {}
            self._groups[due][weakref.ref(lease)] = renewed_key

    def remove(self, lease: Scheduled, due: float) -> None:
        with self._runtime.mutex:
            if group := self._groups.get(due):
                group.pop(weakref.ref(lease), None)

    def _set_timer(self, due: float) -> None:
        self._runtime.call_later(due - self._runtime.now(), lambda: self._wake(due))

    def _wake(self, due: float) -> None:
        with self._runtime.mutex:
            group = self._groups.pop(due, {})
        for reference, key in group.items():
            if lease := reference():
                lease.on_due(due)
            elif key is not None:
                self._warnings.add(DROPPED_LOCK, quote(key))
