"""The READMEs' picture: a free lock, and the longest wait of 100 clients, under one message."""

import statistics
from collections.abc import Iterator, Sequence

from clients.languages import SETUPS
from report.figures import Standing, digits
from report.headline import ENGLISH, free_lock, longest_waits, percent, speed
from report.plot import BLUE, FAINT, GREY, RULE, WIDTH, box, document, text
from report.results import Results
from report.tables import rival_of

TOP, ROW, BAR = 104, 38, 12
# Where each panel's bars begin, and the length of the longest.
FREE_X, FREE_WIDTH = 130, 160
WAIT_X, WAIT_WIDTH = 440, 265
# Smaller differences in speed are within the noise.
NOISE = 0.1


def message(speeds: Sequence[float], waits: Sequence[float]) -> str:
    """The picture's title, from the ratios of our figures to the rivals'.

    >>> message([0.9, 1.05, 1.8], [0.5, 0.1])
    'About as fast for a free lock, and shorter worst waits for a busy one'
    >>> message([0.8], [0.5, 2])
    'Slower for a free lock, and shorter worst waits for a busy one in 1 of 2 libraries'
    >>> message([1.2], [2])
    'Faster for a free lock, and no shorter worst waits for a busy one'
    """
    if not speeds or not waits:
        return "No run is recorded"
    difference = statistics.median(speeds) - 1
    pace = "About as fast" if abs(difference) <= NOISE else "Faster" if difference > 0 else "Slower"
    shorter = sum(ratio < 1 for ratio in waits)
    verdict = "shorter worst waits" if shorter else "no shorter worst waits"
    extent = f" in {shorter} of {len(waits)} libraries" if 0 < shorter < len(waits) else ""
    return f"{pace} for a free lock, and {verdict} for a busy one{extent}"


def pair(x: int, y: int, widths: tuple[float, float], labels: tuple[str, str]) -> Iterator[str]:
    """Our bar above the rival's."""
    for is_ours, width, label in zip((True, False), widths, labels, strict=True):
        top = y + 6 if is_ours else y + 8 + BAR
        yield box(x, top, width, BAR, BLUE if is_ours else GREY)
        yield text(x + width + 5, top + 10, label, bold=is_ours)


def free_panel(found: list[Standing], rows: dict[str, int]) -> Iterator[str]:
    yield text(FREE_X, TOP - 26, "A free lock, one client", bold=True)
    yield text(FREE_X, TOP - 10, "Speed relative to the other lock: longer is better", colour=FAINT)
    scale = FREE_WIDTH / max([1.0, *(one.ratio for one in found)])
    for one in found:
        labels = speed([percent(one)], ENGLISH), rival_of(one)
        yield from pair(FREE_X, rows[one.package], (one.ratio * scale, scale), labels)


def wait_panel(found: list[Standing], rows: dict[str, int]) -> Iterator[str]:
    yield text(WAIT_X, TOP - 26, "100 clients want one lock, over a simulated network", bold=True)
    yield text(WAIT_X, TOP - 10, "The longest wait, on one scale: shorter is better", colour=FAINT)
    longest = max((max(one.ours.value, one.theirs.value) for one in found), default=1)
    scale = WAIT_WIDTH / longest
    for one in found:
        widths = one.ours.value * scale, one.theirs.value * scale
        labels = f"{digits(one.ours)} ms", f"{digits(one.theirs)} ms, {rival_of(one)}"
        yield from pair(WAIT_X, rows[one.package], widths, labels)


def picture(results: Results) -> str:
    free, waits = free_lock(results), longest_waits(results)
    title = message([one.ratio for one in free], [one.ratio for one in waits])
    rows = {package: TOP + index * ROW for index, package in enumerate(SETUPS)}
    parts = [
        text(10, 26, title, bold=True, size=16),
        box(10, 38, BAR, BAR, BLUE),
        text(28, 48, "redis-lock"),
        box(110, 38, BAR, BAR, GREY),
        text(128, 48, "the other Redis lock of that language with the best result"),
    ]
    for package, y in rows.items():
        parts += [box(10, y, WIDTH - 20, 1, RULE), text(10, y + 23, package)]
    parts += [*free_panel(free, rows), *wait_panel(waits, rows)]
    return document(title, parts, TOP + len(rows) * ROW + 4)
