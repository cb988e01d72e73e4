"""Calls listeners on a thread of their own, so that a slow listener delays no renewal.

`Dispatcher.post` never waits for a mutex. Timers, signal handlers and finalizers can all call it.
"""

import atexit
import functools
import math
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Hashable

from .._errors import logger
from .threads import EXIT_WAIT, ThreadEvent, ThreadRuntime, call_at_exit, start_application_thread

MAX_PENDING = 1024
# How many seconds the thread waits for another event, so that a burst needs only one thread.
IDLE_TIME = 0.5
# At least this many seconds pass between two warnings of dropped events.
WARNING_INTERVAL = 60.0
EXIT_POLL = 0.005
THREAD_NAME = "redis-lock-events"
QUEUE_FULL = f"lock events were dropped: {MAX_PENDING} are waiting for a slow or blocked listener"


class Dispatcher:
    def __init__(self) -> None:
        # A delivery stays in the queue until it has returned, so that the exit can wait for it.
        self._pending: deque[Callable[[], None]] = deque()
        self._has_pending = ThreadEvent()
        # The thread that delivers events holds this lock. It is only ever acquired without
        # blocking.
        self._turn = threading.Lock()
        self._pid = os.getpid()
        self._warn_after = -math.inf
        self._exit_wait = EXIT_WAIT

    def post(self, delivery: Callable[[], None]) -> None:
        """Queues a call that must not raise, or drops it if the queue is full."""
        if len(self._pending) < MAX_PENDING:
            self._pending.append(delivery)
        elif (now := time.monotonic()) >= self._warn_after:
            self._warn_after = now + WARNING_INTERVAL
            # Log from a new thread, because this one may be renewing locks and a log handler can
            # block.
            start_application_thread(THREAD_NAME, lambda: logger.warning(QUEUE_FULL))
        self._has_pending.set()
        # If no thread can start now, the next event or the exit tries again.
        if not self._turn.locked():
            start_application_thread(THREAD_NAME, self._run)

    def flush(self) -> None:
        """Waits for the pending deliveries.

        All calls together wait for at most `EXIT_WAIT` seconds.
        """
        end = time.monotonic() + self._exit_wait
        # Some versions of Python cannot start a thread during the exit, so deliver on this one.
        if self._pending and not start_application_thread(THREAD_NAME, self._run):
            self._run(idle_time=0.0)
        while self._pending and time.monotonic() < end:
            time.sleep(EXIT_POLL)
        self._exit_wait = end - time.monotonic()

    def warn_of_undelivered(self) -> None:
        if count := len(self._pending):
            logger.warning("lock events were dropped: %d were still pending at the exit", count)

    def _run(self, idle_time: float = IDLE_TIME) -> None:
        # The outer loop delivers an event that was posted just before the turn was released.
        while self._has_work() and self._turn.acquire(blocking=False):
            try:
                while self._has_work() or self._has_pending.block(idle_time):
                    if self._has_work():
                        self._deliver_first()
            finally:
                self._turn.release()

    def _deliver_first(self) -> None:
        try:
            self._pending[0]()
        finally:
            self._pending.popleft()

    def _has_work(self) -> bool:
        # Greenlets survive a fork, and the child must not repeat its parent's events.
        return bool(self._pending) and self._pid == os.getpid()


# Keyed by process id and `domain()`: a fork, or gevent's patch, needs a new queue and new locks.
_dispatchers: dict[tuple[int, Hashable], Dispatcher] = {}


def dispatcher() -> Dispatcher:
    key = os.getpid(), ThreadRuntime.domain()
    return _dispatchers.get(key) or _dispatchers.setdefault(key, Dispatcher())


@functools.cache
def flush_at_exit() -> None:
    """Makes the exit of the process wait briefly for pending events. Repeated calls do nothing."""
    # Exit handlers run in reverse order, so the warning follows the flush.
    atexit.register(_for_each_dispatcher, Dispatcher.warn_of_undelivered)
    call_at_exit(lambda: _for_each_dispatcher(Dispatcher.flush))


def _for_each_dispatcher(method: Callable[[Dispatcher], None]) -> None:
    for (pid, _), each in _dispatchers.copy().items():
        if pid == os.getpid():
            method(each)
