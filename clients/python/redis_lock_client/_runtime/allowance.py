"""The time that a caller gives the server, without the time in which it could not listen."""

from .base import Event, Runtime

STEP = 0.05
# A timer that fires later than this shows that the process was blocked.
STALL = 0.02


class Allowance:
    def __init__(self, runtime: Runtime, start: float, seconds: float) -> None:
        self.end = start + seconds
        self._runtime = runtime
        self._start = start

    async def wait(self, event: Event, longest: float) -> None:
        """May return early. Moves the end by as much as the process was late after the start."""
        now = self._runtime.now()
        seconds = max(min(longest, max(self._start - now, STEP)), 0)
        await event.wait(seconds)
        if (late := self._runtime.now() - max(now + seconds, self._start)) > STALL:
            self.end += late
