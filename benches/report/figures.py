"""What the rounds of a measurement say together."""

import statistics
from collections.abc import Iterable
from typing import Any, NamedTuple

from clients.languages import BARE, LANGUAGES, OURS, SETUPS
from clients.measure import FREE_BY_CALLERS, free_workload
from report.results import Results

# By library: each figure by round, or why it "failed".
Race = dict[str, dict[str, Any]]

# The number of callers in each workload of a free lock.
FREE = {free_workload(callers): callers for callers in FREE_BY_CALLERS}

TITLES = {
    "rate": "acquisitions a second",
    "p99_ms": "p99 wait, ms",
    "longest_ms": "longest wait, ms",
    "cpu_us": "server CPU each, µs",
}


class Figure(NamedTuple):
    """The median of the rounds, and their range."""

    value: float
    low: float
    high: float

    def overlaps(self, other: Figure) -> bool:
        return self.low <= other.high and other.low <= self.high


def part_of(workload: str) -> str:
    if workload in FREE:
        return "free"
    return "killed" if workload == "killed" else "contention"


def by_language(results: Results, workload: str) -> dict[str, Race]:
    """The results of a workload, for each language that has been measured."""
    part = results.get(part_of(workload), {})
    return {name: part[name]["figures"].get(workload, {}) for name in LANGUAGES if name in part}


def races(results: Results, workload: str) -> dict[str, Race]:
    """The same for each setup, in which its package is OURS and its bare commands are BARE."""
    measured, found = by_language(results, workload), {}
    for title, setup in SETUPS.items():
        names = {OURS + setup.suffix: OURS, BARE + setup.suffix: BARE, "BLOCK": "BLOCK"}
        names |= {rival: rival for rival in setup.rivals}
        race = measured.get(setup.language, {})
        found[title] = {names[name]: own for name, own in race.items() if name in names}
    return found


def figure(race: Race, library: str, metric: str) -> Figure | None:
    rounds = race.get(library, {}).get(metric)
    if not rounds:
        return None
    value = max(rounds) if metric == "longest_ms" else statistics.median(rounds)
    return Figure(value, min(rounds), max(rounds))


def ratio(one: Figure | None, other: Figure | None) -> float | None:
    return one.value / other.value if one and other and other.value else None


def paired(race: Race, one: str, other: str, metric: str) -> Figure | None:
    """The ratio of two libraries within each round, which cancels what slowed both.

    >>> paired({"a": {"rate": [2, 30, 4]}, "b": {"rate": [1, 10, 4]}}, "a", "b", "rate")
    Figure(value=2.0, low=1.0, high=3.0)
    """
    both = (race.get(name, {}).get(metric, ()) for name in (one, other))
    ratios = [first / second for first, second in zip(*both, strict=False) if second]
    return Figure(statistics.median(ratios), min(ratios), max(ratios)) if ratios else None


def best_rival(race: Race, metric: str) -> str:
    """The rival with the highest rate or the lowest cost, or "" if none has the figure.

    >>> race = {OURS: {"rate": [9]}, "a": {"rate": [1], "cpu_us": [1]}, "c": {"failed": "hung"}}
    >>> race["b"] = {"rate": [2], "cpu_us": [2]}
    >>> [best_rival(race, metric) for metric in ("rate", "cpu_us", "p99_ms")]
    ['b', 'a', '']
    """
    others = (name for name in race if name not in (OURS, BARE))
    rivals = {name: found for name in others if (found := figure(race, name, metric))}
    return (max if metric == "rate" else min)(rivals, key=lambda name: rivals[name], default="")


class Standing(NamedTuple):
    """A figure of our package beside that of the rival that is best in it."""

    package: str
    workload: str
    metric: str
    rival: str
    ours: Figure
    theirs: Figure
    # Ours over theirs.
    ratio: float

    @property
    def lead(self) -> float:
        """Above 1 if our figure is the better one, whether that is the higher or the lower."""
        return self.ratio if self.metric == "rate" else 1 / self.ratio


def standing(package: str, workload: str, metric: str, race: Race) -> Standing | None:
    """The ratio is that of the two medians, which the plots show.

    >>> race = {OURS: {"rate": [2, 30, 4], "p99_ms": [3]}}
    >>> race |= {"fast": {"rate": [1, 10, 4], "p99_ms": [30]}, "fair": {"rate": [1], "p99_ms": [6]}}
    >>> loads = [("free-4", "rate"), ("network", "rate"), ("network", "p99_ms")]
    >>> [(one.rival, one.ratio, one.lead) for one in (standing("", *load, race) for load in loads)]
    [('fast', 1.0, 1.0), ('fast', 1.0, 1.0), ('fair', 0.5, 2.0)]
    """
    rival = best_rival(race, metric)
    ours, theirs = figure(race, OURS, metric), figure(race, rival, metric)
    if not (ours and theirs and ours.value and theirs.value):
        return None
    return Standing(package, workload, metric, rival, ours, theirs, ours.value / theirs.value)


def standings(results: Results, workloads: Iterable[str], metric: str) -> list[Standing]:
    """Those of every package that has been measured."""
    return [
        found
        for workload in workloads
        for package, race in races(results, workload).items()
        if (found := standing(package, workload, metric, race))
    ]


def worst(found: Iterable[Standing], package: str | None = None) -> Standing | None:
    own = (one for one in found if package in (None, one.package))
    return min(own, key=lambda one: one.lead, default=None)


def hundredths(found: Standing | None) -> str:
    return f"{found.ratio:.2f}" if found else "n/a"


def digits(value: float | Figure | None) -> str:
    """Three significant digits, or all before the point.

    >>> [digits(value) for value in (12345.6, 99.97, 1.0, 0.04567, 0, None)]
    ['12,346', '100', '1.00', '0.0457', '0', 'n/a']
    """
    if value is None:
        return "n/a"
    if isinstance(value, Figure):
        value = value.value
    return f"{value:#.3g}" if 0 < abs(value) < 99.95 else f"{value:,.0f}"
