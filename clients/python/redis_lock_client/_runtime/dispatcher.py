"""Calls listeners on a thread of their own, so that a slow listener delays no renewal.

`Dispatcher.post` never waits for a mutex. Timers, signal handlers and finalizers can all call it.
"""

import atexit
import math
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Hashable

from .._errors import logger
from .threads import EXIT_WAIT, ThreadEvent, ThreadRuntime, call_at_exit, start_application_thread

# An event is dropped only if `ALWAYS_KEPT` are pending and the oldest has waited for `MAX_DELAY`
# seconds. A limit on the number alone would also hit a quick listener, when an outage ends
# thousands of locks at once.
ALWAYS_KEPT = 1024
MAX_DELAY = 5.0
# How many seconds the thread waits for another event, so that a burst needs only one thread.
IDLE_TIME = 0.5
# At least this many seconds pass between two warnings of dropped events.
WARNING_INTERVAL = 60.0
POLL_INTERVAL = 0.002
THREAD_NAME = "redis-lock-events"
QUEUE_FULL = "lock events were dropped: %d are waiting for a slow or blocked listener"


class Dispatcher:
    def __init__(self) -> None:
        # A delivery stays in the queue until it has returned, so that the exit can wait for it.
        # Each comes with the time when it was posted.
        self._pending: deque[tuple[float, Callable[[], None]]] = deque()
        self._has_pending = ThreadEvent()
        # The thread that delivers events holds this lock. It is only ever acquired without
        # blocking.
        self._turn = threading.Lock()
        self._pid = os.getpid()
        self._warn_after = -math.inf
        self._exit_wait = EXIT_WAIT
        # Whether a `wait` has timed out since the queue was last empty.
        self._has_timed_out = False

    def post(self, delivery: Callable[[], None]) -> None:
        """Queues a call that must not raise, or drops it if the listeners are too far behind."""
        now, count = time.monotonic(), len(self._pending)
        if not count:
            self._has_timed_out = False
        if count < ALWAYS_KEPT or self._longest_delay(now) < MAX_DELAY:
            self._pending.append((now, delivery))
        elif now >= self._warn_after:
            self._warn_after = now + WARNING_INTERVAL
            # Log from a new thread, because this one may be renewing locks and a log handler can
            # block.
            start_application_thread(THREAD_NAME, lambda: logger.warning(QUEUE_FULL, count))
        self._has_pending.set()
        # If no thread can start now, the next event or the exit tries again.
        if not self._turn.locked():
            start_application_thread(THREAD_NAME, self._run)

    async def wait(self, seconds: float, sleep: Callable[[float], Awaitable[None]]) -> int:
        """Waits up to `seconds` for the pending deliveries, and returns how many are left.

        After a timeout, later calls do not wait until the listeners have caught up, so a blocked
        listener costs only one wait.
        """
        # A listener cannot wait for itself.
        if threading.current_thread().name == THREAD_NAME or sys.is_finalizing():
            return 0
        end = time.monotonic() + seconds
        # Count the steps too, because a test may have frozen the clock.
        for _ in range(math.ceil(seconds / POLL_INTERVAL)):
            if not self._pending or self._has_timed_out or time.monotonic() >= end:
                break
            await sleep(POLL_INTERVAL)
        left = len(self._pending)
        self._has_timed_out = left > 0
        return left

    def flush(self) -> None:
        """Waits for the pending deliveries.

        All calls together wait for at most `EXIT_WAIT` seconds.
        """
        end = time.monotonic() + self._exit_wait
        # Some versions of Python cannot start a thread during the exit, so deliver on this one.
        if self._pending and not start_application_thread(THREAD_NAME, self._run):
            self._run(idle_time=0.0, until=end)
        while self._pending and time.monotonic() < end:
            time.sleep(POLL_INTERVAL)
        self._exit_wait = end - time.monotonic()

    def warn_of_undelivered(self) -> None:
        if count := len(self._pending):
            logger.warning("lock events were dropped: %d were still pending at the exit", count)

    def _longest_delay(self, now: float) -> float:
        try:
            return now - self._pending[0][0]
        except IndexError:
            return 0.0

    def _run(self, idle_time: float = IDLE_TIME, until: float = math.inf) -> None:
        # The outer loop delivers an event that was posted just before the turn was released.
        while self._has_work() and self._turn.acquire(blocking=False):
            try:
                while self._has_work() or self._has_pending.block(idle_time):
                    if time.monotonic() >= until:
                        return
                    if self._has_work():
                        self._deliver_first()
            finally:
                self._turn.release()

    def _deliver_first(self) -> None:
        try:
            self._pending[0][1]()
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


def flush_at_exit() -> None:
    """Makes the exit of the process wait briefly for pending events."""
    # Exit handlers run in reverse order, so the warning follows the flush.
    atexit.register(_for_each_dispatcher, Dispatcher.warn_of_undelivered)
    call_at_exit(lambda: _for_each_dispatcher(Dispatcher.flush))


def _for_each_dispatcher(method: Callable[[Dispatcher], None]) -> None:
    for (pid, _), each in _dispatchers.copy().items():
        if pid == os.getpid():
            method(each)
