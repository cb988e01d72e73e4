"""The longest lease that the server allows, as learnt from its refusals."""

import math

from .._protocol.replies import allowed_ttl_ms
from .._runtime.base import Runtime

# After this many seconds the limit is forgotten, so that new locks ask for their whole ttl in case
# it has been raised.
MEMORY = 60.0


class TtlLimit:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        # The limit in milliseconds, and the instant at which it is forgotten.
        self._known = 0, -math.inf

    def apply(self, ttl_ms: int, shortest_ms: int) -> int:
        limit_ms, until = self._known
        is_usable = limit_ms and limit_ms >= shortest_ms and self._runtime.now() < until
        return min(ttl_ms, limit_ms) if is_usable else ttl_ms

    def learn(self, reply: object, asked_ms: int, shortest_ms: int) -> int | None:
        """Learns the limit from a refusal, and returns the ttl to ask for instead.

        Returns None if the reply is no such refusal, or if the limit is below `shortest_ms`.
        """
        if not (limit_ms := allowed_ttl_ms(reply, asked_ms)):
            return None
        self._known = limit_ms, self._runtime.now() + MEMORY
        return limit_ms if limit_ms >= shortest_ms else None
