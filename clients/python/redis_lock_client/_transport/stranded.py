"""Releases the attempts that ended in NOQUORUM.

A coordinator may lose contact with the nodes after they have voted, and then cannot undo the votes.
In an outage every attempt ends in NOQUORUM, so only one release is in flight at a time, and a
failure causes a pause.
"""

import os
from collections import deque
from collections.abc import Callable

from .._protocol.commands import Holder
from .._runtime.base import Runtime
from .abandoned import DURATION, MAX_ATTEMPTS, MIN_PAUSE, Entry, release_once
from .coordinators import Coordinators


class StrandedVotes:
    def __init__(self, runtime: Runtime, coordinators: Coordinators) -> None:
        self._runtime = runtime
        self._coordinators = coordinators
        self._attempts: deque[Entry] = deque()
        self._is_running = False
        self._pid = os.getpid()

    def add(self, holder: Holder, is_client_closed: Callable[[], bool]) -> None:
        """Queues an attempt for release.

        A full list refuses new ones, because the first attempts of an outage are those that got
        votes.
        """
        with self._runtime.mutex:
            if len(self._attempts) < MAX_ATTEMPTS:
                end = self._runtime.now() + min(holder.ttl, DURATION)
                self._attempts.append(Entry(holder, end, is_client_closed))
            if not self._is_running:
                self._schedule(0.0)

    def _schedule(self, pause: float) -> None:
        with self._runtime.mutex:
            if self._attempts:
                self._runtime.call_later(pause, lambda: self._runtime.start(self._run))
            self._is_running = bool(self._attempts)

    async def _run(self) -> None:
        try:
            while holder := self._first():
                (release,) = await release_once(self._runtime, self._coordinators, [holder])
                with self._runtime.mutex:
                    if not self._coordinators.is_final(release):
                        # The failure may concern only this key, so let the other attempts go first.
                        self._attempts.rotate(-1)
                        return
                    self._attempts.popleft()
        finally:
            self._schedule(MIN_PAUSE)

    def _first(self) -> Holder | None:
        with self._runtime.mutex:
            if self._pid != os.getpid():
                # Stop in a forked child. Greenlets survive a fork, and would read replies from the
                # parent's sockets.
                self._attempts.clear()
            while self._attempts:
                if self._attempts[0].is_wanted(self._runtime.now()):
                    return self._attempts[0].holder
                self._attempts.popleft()
            return None
