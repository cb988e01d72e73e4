"""The runtime for asyncio.

I/O runs in separate tasks, so that cancelling a caller never interrupts it.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Callable, Coroutine, Hashable
from contextvars import Context
from typing import Any, cast

from .._protocol.constants import MIN_BACKOFF
from .base import Job, Runtime

# A signal handler's exception can make asyncio drop a task's first step. If a job has not started
# after this many seconds, `start` creates another task for it.
START_TIMEOUT = 10.0
# A wait may last this many seconds before it gets a timer of its own.
TIMER_DELAY = 0.05


class LateTimers:
    """Sets the timers of waits late, because most waits end with a reply long before their limit.

    Until then, all waits share one timer.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, context: Context) -> None:
        self.loop = loop
        self._context = context
        # The waits that have no timer yet, each with its end on the loop's clock.
        self.pending: dict[TaskEvent, float] = {}
        # When the shared timer was set. A flag would stay set if that timer never fired: a signal
        # handler's exception can make asyncio drop it, and a mocked clock can go back.
        self._since = -math.inf

    def add(self, event: TaskEvent, seconds: float) -> None:
        now = self.loop.time()
        self.pending[event] = now + seconds
        if not 0 <= now - self._since < TIMER_DELAY:
            self.loop.call_later(TIMER_DELAY, self._set_all, context=self._context)
            self._since = now

    def _set_all(self) -> None:
        try:
            self._since, now = -math.inf, self.loop.time()
            for event, end in self.pending.copy().items():
                if end <= now:
                    event.set()
                else:
                    event.timer = self.loop.call_at(end, event.set, context=self._context)
                self.pending.pop(event, None)
        finally:
            # After a signal handler's exception, the remaining waits would never end.
            if self.pending:
                self.loop.call_soon(self._set_all, context=self._context)


class TaskEvent:
    def __init__(self, timers: LateTimers) -> None:
        self.timer: asyncio.TimerHandle | None = None
        self._timers = timers
        self._is_set = False
        self._waiter: asyncio.Future[None] | None = None

    def set(self) -> None:
        self._is_set = True
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)

    async def wait(self, seconds: float) -> None:
        if not self._is_set:
            loop = asyncio.get_running_loop()
            self._waiter = loop.create_future()
            if seconds < TIMER_DELAY or loop is not self._timers.loop:
                self.timer = loop.call_later(seconds, self.set) if seconds < math.inf else None
            elif seconds < math.inf:
                self._timers.add(self, seconds)
            try:
                await self._waiter
            finally:
                self._timers.pending.pop(self, None)
                if self.timer:
                    self.timer.cancel()
                    self.timer = None
        self._is_set = False


class AsyncioRuntime(Runtime):
    is_async = True

    def __init__(self) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        # Background work serves all callers, so it must not inherit the context variables of any
        # one of them.
        self._context = Context()
        self._timers = LateTimers(self._loop, self._context)
        self._starting: dict[Job, tuple[asyncio.Task[None], float]] = {}
        # The event loop itself does not keep a task alive.
        self._tasks: dict[asyncio.Task[None], Job] = {}
        self._shutdown_hooks: list[AsyncGenerator[None]] = []

    @staticmethod
    def domain() -> Hashable:
        return id(asyncio.get_running_loop())

    @staticmethod
    def runner() -> object:
        try:
            return asyncio.current_task()
        except RuntimeError:
            # No event loop is running: code in `asyncio.to_thread` may check its lock too.
            return None

    def can_wait(self) -> bool:
        # This thread may own the mutex already, if the garbage collector has interrupted the
        # package to close a coroutine inside its `async with`.
        return not self.mutex._is_owned()  # type: ignore[attr-defined]

    def defer(self, job: Job) -> bool:
        try:
            self._loop.call_soon_threadsafe(self.start, job, context=self._context)
        except RuntimeError:
            return False
        return True

    def event(self) -> TaskEvent:
        return TaskEvent(self._timers)

    def start(self, job: Job) -> None:
        starting, now = self._starting.get(job), self.now()
        if (starting and now < starting[1] + START_TIMEOUT) or self._loop.is_closed():
            return
        # With create_task(), an eager task factory would run the job inside this call.
        task = self._context.copy().run(lambda: asyncio.Task(self._run(job), loop=self._loop))
        self._starting[job] = task, now
        self._tasks[task] = job
        task.add_done_callback(self._finished)

    async def _run(self, job: Job) -> None:
        self._starting.pop(job, None)
        await job()

    def _finished(self, task: asyncio.Task[None]) -> None:
        job = self._tasks.pop(task)
        if job in self._starting and self._starting[job][0] is task:
            # The task was cancelled before it started, as when a program cancels all tasks. The job
            # may be needed to release locks, so start it again. The delay avoids a new task on a
            # loop that is shutting down.
            del self._starting[job]
            self.call_later(MIN_BACKOFF, lambda: self.start(job))

    def call_later(self, seconds: float, function: Callable[[], object]) -> None:
        if not self._loop.is_closed():
            self._loop.call_later(seconds, function, context=self._context)

    def call_from_any_thread(self, function: Callable[[], object]) -> None:
        try:
            is_here = asyncio.get_running_loop() is self._loop
        except RuntimeError:
            is_here = False
        if is_here:
            function()
        else:
            # The loop may be closed.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(function, context=self._context)

    def at_shutdown(self, job: Job) -> None:
        # `asyncio.run()` has no shutdown hook, but it closes suspended async generators. So suspend
        # one.
        async def hook() -> AsyncGenerator[None]:
            try:
                yield
            finally:
                await job()

        generator = hook()
        self._shutdown_hooks.append(generator)
        with contextlib.suppress(StopIteration):
            generator.asend(None).send(None)

    def is_starved(self) -> bool:
        return False

    async def result(self, call: Any) -> Any:
        return await call

    async def attempt[T](self, work: Coroutine[Any, Any, T], seconds: float, steps: int) -> T:
        # `asyncio.timeout()` would count the lag of a busy loop, and discard a reply that has
        # already arrived.
        task = cast("asyncio.Task[None]", asyncio.current_task())
        has_expired = False

        def expire() -> None:
            nonlocal has_expired
            has_expired = task.cancel()

        cancel_limit = self.time_limit(seconds, expire, steps)
        try:
            return await work
        except asyncio.CancelledError:
            if has_expired and task.cancelling() == 1:
                raise TimeoutError from None
            raise
        finally:
            cancel_limit()
            if has_expired:
                task.uncancel()

    async def in_context[T](self, context: Context, work: Coroutine[Any, Any, T]) -> T:
        return await context.run(self._loop.create_task, work)
