"""Stops the body of an `async with` whose lock is lost.

One cancellation is not enough: before Python 3.12 `asyncio.wait_for`, which redis-py calls for each
command, swallows one that arrives together with the result. So the task is cancelled again until
it leaves the block, except while it cleans up in a `finally` or an `except`.
"""

import asyncio
import gc
import inspect
import sys
from typing import Any

from .._errors import LockLost

# So many cancellations are checked in the loop's next turn, before the work can send much more.
PROMPT_CHECKS = 20
CHECK_INTERVAL = 0.01
# How long the work may clean up before it is cancelled again all the same.
CLEANUP_LIMIT = 5.0


class Canceller:
    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._task = task
        self._loop = task.get_loop()
        self._earlier = task.cancelling() if sys.version_info >= (3, 11) else 0
        self._count = 0
        self._cancelled_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def cancel(self) -> None:
        if asyncio.current_task() is self._task:
            # A guard found the loss. A running task cannot take back a cancellation of itself,
            # which would hit the code after the block.
            self._timer = self._loop.call_later(CHECK_INTERVAL, self._check)
        elif self._task.cancel():
            self._count += 1
            self._cancelled_at = self._loop.time()
            delay = 0 if self._count <= PROMPT_CHECKS else CHECK_INTERVAL
            self._timer = self._loop.call_later(delay, self._check)

    def disarm(self) -> bool:
        """Undoes the cancellations. Returns whether there were any, and none by others."""
        if self._timer:
            self._timer.cancel()
        count, self._count = self._count, 0
        if sys.version_info >= (3, 11):
            for _ in range(count):
                self._task.uncancel()
            if self._task.cancelling() > self._earlier:
                return False
        return count > 0

    def _check(self) -> None:
        if self._loop.time() < self._cancelled_at + CLEANUP_LIMIT and is_cleaning_up(self._task):
            self._timer = self._loop.call_later(CHECK_INTERVAL, self._check)
        else:
            self.cancel()


def is_cleaning_up(awaited: object) -> bool:
    """Whether a suspended task, or what it awaits, is handling a cancellation or a loss.

    Only the garbage collector's view of a coroutine shows the exception that it is handling.
    """
    if isinstance(awaited, asyncio.Future):
        if awaited.cancelled():
            return True
        if isinstance(awaited, asyncio.Task):
            return is_cleaning_up(awaited.get_coro())
        # The future of gather() has children.
        children = getattr(awaited, "_children", ())
        return bool(children) and all(child.done() or is_cleaning_up(child) for child in children)
    parts = gc.get_referents(awaited)
    if any(isinstance(part, (asyncio.CancelledError, LockLost)) for part in parts):
        return True
    if inspect.iscoroutine(awaited):
        return is_cleaning_up(awaited.cr_await)
    if inspect.isasyncgen(awaited):
        return is_cleaning_up(awaited.ag_await)
    # What is left are the iterators by which futures and generators are awaited.
    return any(
        is_cleaning_up(part)
        for part in parts
        if asyncio.isfuture(part) or inspect.isasyncgen(part) or inspect.iscoroutine(part)
    )
