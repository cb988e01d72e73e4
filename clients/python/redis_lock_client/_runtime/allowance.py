"""A timeout for the server that does not count the time in which this process was blocked."""

from .base import Event, Runtime

STEP = 0.05
# A timer that fires more than this many seconds late shows that the process was blocked.
STALL = 0.02


class Allowance:
    def __init__(self, runtime: Runtime, start: float, seconds: float) -> None:
        self.end = start + seconds
        self._runtime = runtime
        self._start = start

    async def wait(self, event: Event, longest: float) -> None:
        """Waits for the event, for at most `longest` seconds, and may return early.

        If the wait ends late, and after the allowance has started, `end` is postponed by that
        delay.
        """
        now = self._runtime.now()
        seconds = max(min(longest, max(self._start - now, STEP)), 0)
        await event.wait(seconds)
        if (late := self._runtime.now() - max(now + seconds, self._start)) > STALL:
            self.end += late
