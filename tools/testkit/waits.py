"""Waiting for a condition instead of for a time."""

import time
from collections.abc import Callable

# Far more than anything takes, so that only a fault reaches it, even on a loaded machine.
TIMEOUT_S = 120


def wait_until(
    what: str, condition: Callable[[], object], timeout: float = TIMEOUT_S, interval: float = 0.01
) -> None:
    """Polls until the condition is true. `what` describes it in the error."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out after {timeout} s waiting until {what}")
        time.sleep(interval)
