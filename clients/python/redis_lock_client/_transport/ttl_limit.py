"""The longest lease that the server allows, as learnt from its refusals."""

import math

from .._protocol.replies import allowed_ttl_ms
from .._runtime.base import Runtime

# After so many seconds a new lock asks for its whole ttl again, in case the limit has risen.
MEMORY = 60.0


class TtlLimit:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        # The limit, and when it is forgotten.
        self._known = 0, -math.inf

    def apply(self, ttl_ms: int, shortest_ms: int) -> int:
        limit_ms, until = self._known
        is_usable = limit_ms and limit_ms >= shortest_ms and self._runtime.now() < until
        return min(ttl_ms, limit_ms) if is_usable else ttl_ms

    def learn(self, reply: object, asked_ms: int, shortest_ms: int) -> int | None:
        """The ttl to ask for in place of a refused one, unless that would be too short."""
        if not (limit_ms := allowed_ttl_ms(reply, asked_ms)):
            return None
        self._known = limit_ms, self._runtime.now() + MEMORY
        return limit_ms if limit_ms >= shortest_ms else None
