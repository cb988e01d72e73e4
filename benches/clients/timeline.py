"""Turns the times that clients noted into the figures of a round."""

import itertools
import math
import statistics
from typing import NamedTuple


class Hold(NamedTuple):
    granted: int
    releasing: int
    client: int


def free_rate(times: list[list[int]]) -> float:
    """Locks a second from the first request to the last, when no client waits for another.

    Each client's last lock is still under way at the end of that time, and does not count.

    >>> free_rate([[0, 10, 10, 2000, 2010, 2010, 4000, 4010, 4010], [0, 10, 10, 3000, 3010, 3010]])
    750.0
    """
    asked = [moment for own in times for moment in own[::3]]
    return (len(asked) - len(times)) * 1e6 / max(1, max(asked) - min(asked))


def summarize(times: list[list[int]], start: int, end: int, deadline: int) -> dict[str, float]:
    """The figures of the window from `start` to `end`. workers.py describes `times`.

    Every request that waited during the window counts with its whole wait. A request that was
    never granted counts until `deadline`, so that starving a client cannot improve a figure.

    >>> hog, starved = [0, 1000, 2000, 2000, 3000, 4000], [0]
    >>> found = summarize([hog, starved], 0, 5000, 9000)
    >>> found["rate"], found["longest_ms"], found["starved"], found["overlaps"]
    (400.0, 9.0, 1, 0)
    >>> summarize([hog, [0, 4500, 4600]], 0, 5000, 9000)["hand_over_ms"]
    0.5
    >>> summarize([hog, [0, 3500, 4600]], 0, 5000, 9000)["overlaps"]
    1
    """
    waits = sorted(
        granted - asked
        for own in times
        for asked, granted in itertools.zip_longest(own[::3], own[1::3], fillvalue=deadline)
        if asked < end and granted >= start
    )
    holds = sorted(
        Hold(granted, releasing, client)
        for client, own in enumerate(times)
        for granted, releasing in zip(own[1::3], own[2::3], strict=False)
        if start <= granted < end
    )
    gaps = [
        following.granted - previous.releasing
        for previous, following in itertools.pairwise(holds)
        if previous.client != following.client
    ]
    figures = {
        "rate": len(holds) * 1e6 / (end - start),
        "starved": sum(len(own) % 3 == 1 for own in times),
        "overlaps": sum(gap < 0 for gap in gaps),
    }
    if waits:
        figures["p99_ms"] = waits[math.ceil(len(waits) * 0.99) - 1] / 1000
        figures["longest_ms"] = waits[-1] / 1000
    if holds:
        figures["hold_ms"] = statistics.mean(hold.releasing - hold.granted for hold in holds) / 1000
    if gaps:
        figures["hand_over_ms"] = statistics.median(gaps) / 1000
    return figures
