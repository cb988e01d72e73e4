"""Stops the body of an `async with` whose lock is lost.

One cancellation is not enough: the work, or a library that it calls, can swallow it. So the task is
cancelled again until it leaves the block, except while it cleans up in a `finally` or an `except`.

A block inside an async generator is not running while the consumer handles an item. Cancelling the
task then would hit the consumer, and never reach the block, so it waits for the generator's turn.
"""

import asyncio
import sys
from typing import Any

from .stacks import enclosing_generators, is_cleaning_up, is_with_consumer

# The first cancellations, up to this number, are checked in the next turn of the event loop, before
# the work can send many more commands. Later ones are checked after `CHECK_INTERVAL`.
PROMPT_CHECKS = 20
CHECK_INTERVAL = 0.01
# How many seconds the work may spend cleaning up before it is cancelled again.
CLEANUP_LIMIT = 5.0


class Canceller:
    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._task = task
        self._loop = task.get_loop()
        self._earlier = task.cancelling()
        self._count = 0
        self._cancelled_at = 0.0
        self._timer: asyncio.Handle | None = None
        self._is_armed = True
        self._generators = enclosing_generators(task)
        # A task that is handling a cancellation or `LockLost` gets time to clean up. The block may
        # itself start inside an `except` clause, as in a retry, so that earlier error is ignored.
        self._old_error = sys.exc_info()[1]

    def cancel(self) -> None:
        if asyncio.current_task() is self._task:
            # The task itself found the loss, through `guard` or `revoke`. Postpone the
            # cancellation: a running task cannot undo cancelling itself, and the code after the
            # block could be hit.
            self._cancelled_at = self._loop.time()
            self._timer = self._loop.call_soon(self._check)
        elif is_with_consumer(self._task, self._generators):
            self._check_after_next_step()
        elif self._task.cancel():
            self._count += 1
            self._cancelled_at = self._loop.time()
            delay = 0 if self._count <= PROMPT_CHECKS else CHECK_INTERVAL
            self._timer = self._loop.call_later(delay, self._check)

    def disarm(self) -> bool:
        """Stops cancelling the task, and undoes the cancellations so far.

        Returns True if this object has cancelled the task, and no other code has.
        """
        self._is_armed, self._old_error = False, None
        if self._timer:
            self._timer.cancel()
        count, self._count = self._count, 0
        for _ in range(count):
            self._task.uncancel()
        return count > 0 and self._task.cancelling() <= self._earlier

    def _check_after_next_step(self) -> None:
        # Check after each step of the task, because the generator may stay inside the block for
        # only one turn of the event loop.
        waiter: Any = getattr(self._task, "_fut_waiter", False)
        if waiter is False:
            self._timer = self._loop.call_later(CHECK_INTERVAL, self._check)
        elif waiter is None or waiter.done():
            self._timer = self._loop.call_soon(self._check)
        else:
            waiter.add_done_callback(lambda _: self._check())

    def _check(self) -> None:
        if not self._is_armed:
            return
        may_clean_up = self._loop.time() < self._cancelled_at + CLEANUP_LIMIT
        if may_clean_up and is_cleaning_up(self._task, self._old_error):
            self._timer = self._loop.call_later(CHECK_INTERVAL, self._check)
        else:
            self.cancel()
