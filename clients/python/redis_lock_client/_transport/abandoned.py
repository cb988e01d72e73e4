"""Repeats the releases of attempts whose coordinator has failed.

A coordinator that returns from a network cut can grant a wait before TCP tells it that the client
has disconnected. No reply rules out such a grant, so the releases go on for a fixed time.
"""

import os
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .._protocol.commands import Holder
from .._protocol.constants import ATTEMPT_TIMEOUT
from .._protocol.request import Priority, Request
from .._runtime.base import Runtime
from .coordinators import Coordinators

DURATION = 120.0
MAX_ATTEMPTS = 1024
BATCH_SIZE = 8
# The time limit for one batch of releases. It covers connecting as well as the replies.
BATCH_TIMEOUT = 3 * ATTEMPT_TIMEOUT
# The pause between rounds is short, because the abandoned waits for one key are granted one after
# the other, and each needs a round.
MIN_PAUSE = 0.5
PAUSE_PER_ATTEMPT = 0.002


@dataclass(frozen=True, slots=True)
class Entry:
    holder: Holder
    # The instant after which this attempt is no longer released.
    end: float
    # Quorums with equal settings share a session, and closing one ends only its own releases.
    is_client_closed: Callable[[], bool]

    def is_wanted(self, now: float) -> bool:
        return now < self.end and not self.is_client_closed()


class AbandonedAttempts:
    def __init__(self, runtime: Runtime, coordinators: Coordinators) -> None:
        self._runtime = runtime
        self._coordinators = coordinators
        # The oldest attempt comes first, and is dropped when the list is full.
        self._attempts: deque[Entry] = deque(maxlen=MAX_ATTEMPTS)
        self._is_running = False
        self._pid = os.getpid()

    def add(self, holder: Holder, is_client_closed: Callable[[], bool] = lambda: False) -> None:
        """Starts repeating an attempt's release.

        Its owner must be unique, because the releases carry no token.
        """
        with self._runtime.mutex:
            self._attempts.append(Entry(holder, self._runtime.now() + DURATION, is_client_closed))
            if not self._is_running:
                self._schedule_round()

    def _schedule_round(self) -> None:
        with self._runtime.mutex:
            if self._attempts:
                pause = max(MIN_PAUSE, PAUSE_PER_ATTEMPT * len(self._attempts))
                self._runtime.call_later(pause, lambda: self._runtime.start(self._run_round))
            self._is_running = bool(self._attempts)

    async def _run_round(self) -> None:
        try:
            with self._runtime.mutex:
                now = self._runtime.now()
                attempts = [each for each in self._attempts if each.is_wanted(now)]
                self._attempts = deque(attempts, MAX_ATTEMPTS)
            for start in range(0, len(attempts), BATCH_SIZE):
                if self._pid != os.getpid():
                    # Stop in a forked child. Greenlets survive a fork, and would read replies from
                    # the parent's sockets.
                    self._attempts.clear()
                    return
                batch, now = attempts[start : start + BATCH_SIZE], self._runtime.now()
                holders = [each.holder for each in batch if each.is_wanted(now)]
                await release_once(self._runtime, self._coordinators, holders)
        finally:
            self._schedule_round()


async def release_once(
    runtime: Runtime, coordinators: Coordinators, holders: Sequence[Holder]
) -> list[Request]:
    """Sends one release for each holder, and returns the requests once all have a reply or have
    timed out.
    """
    replied, until = runtime.event(), runtime.now() + BATCH_TIMEOUT
    requests = [
        Request(holder, holder.release(None), Priority.RELEASE, until, is_single=True)
        for holder in holders
    ]
    for request in requests:
        request.on_reply = lambda _: replied.set()
        coordinators.send(request)
    await coordinators.drain_if_starved()
    for request in requests:
        while not request.has_reply and (left := until - runtime.now()) > 0:
            await replied.wait(left)
    return requests
