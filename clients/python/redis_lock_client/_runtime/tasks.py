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


class TaskEvent:
    def __init__(self) -> None:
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
            timer = loop.call_later(seconds, self.set) if seconds < math.inf else None
            try:
                await self._waiter
            finally:
                if timer:
                    timer.cancel()
        self._is_set = False


class AsyncioRuntime(Runtime):
    is_async = True

    def __init__(self) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        # Background work serves all callers, so it must not inherit the context variables of any
        # one of them.
        self._context = Context()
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
        return TaskEvent()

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
