"""Wakes leases for their next renewal or their end. Leases that are due together share a timer."""

import weakref
from typing import Protocol

from .._runtime.base import Runtime


class Scheduled(Protocol):
    def on_due(self, due: float) -> None: ...


class Scheduler:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        # Weak, so that a lock which nobody can release any more expires.
        self._groups: dict[float, set[weakref.ref[Scheduled]]] = {}

    def add(self, lease: Scheduled, due: float) -> None:
        with self._runtime.mutex:
            if due not in self._groups:
                self._runtime.call_later(due - self._runtime.now(), lambda: self._wake(due))
                self._groups[due] = set()
            self._groups[due].add(weakref.ref(lease))

    def remove(self, lease: Scheduled, due: float) -> None:
        with self._runtime.mutex:
            if group := self._groups.get(due):
                group.discard(weakref.ref(lease))

    def _wake(self, due: float) -> None:
        with self._runtime.mutex:
            group = self._groups.pop(due, set())
        for reference in group:
            if lease := reference():
                lease.on_due(due)
