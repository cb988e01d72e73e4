"""The generated passages of the pages. Every verdict in them follows from the results."""

import json
import operator
import statistics
from collections.abc import Iterable, Sequence

from clients.languages import LANGUAGES, OURS
from clients.race import GRACE_S
from report.figures import TITLES, Race, best_rival, digits, figure, races, ratio
from report.results import Results
from server.count_instructions import COUNTS

# The figures that are compared in each workload.
COMPARED = {"network": list(TITLES), "loopback": list(TITLES), "free": ["rate", "cpu_us"]}
BOUNDS = {
    "at most": operator.le,
    "at least": operator.ge,
    "above": operator.gt,
    "below": operator.lt,
}
BUSY = "**Measured on a busy machine: do not rely on these times.**"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def loss(race: Race, metric: str) -> str:
    """The best rival and the factor by which it beats us, or "" if it does not."""
    rival = best_rival(race, metric)
    ours, theirs = figure(race, OURS, metric), figure(race, rival, metric)
    if not (ours and theirs and ours.value and theirs.value):
        return "n/a"
    factor = theirs.value / ours.value if metric == "rate" else ours.value / theirs.value
    if factor <= 1:
        return ""
    cell = f"{rival} {digits(factor)}×"
    return f"({cell})" if ours.overlaps(theirs) else cell


def losses(results: Results) -> str:
    rows = []
    for workload, metrics in COMPARED.items():
        measured = races(results, workload)
        for metric in metrics:
            cells = [loss(measured.get(language, {}), metric) for language in LANGUAGES]
            if any(cells):
                rows.append([f"{workload}: {TITLES[metric].split(',')[0]}", *cells])
    return table(["", *LANGUAGES], rows) if rows else "No rival had a better figure in this run."


def judged(title: str, bound: str, limit: float, values: Iterable[float | None]) -> list[str]:
    """A row whose values are marked where they miss the target."""
    cells = [
        digits(value)
        if value is None or BOUNDS[bound](value, limit)
        else f"**{digits(value)}, missed**"
        for value in values
    ]
    return [title, f"{bound} {limit}", *cells]


def targets(results: Results) -> str:
    def over_fastest(race: Race, metric: str) -> float | None:
        return ratio(figure(race, OURS, metric), figure(race, best_rival(race, "rate"), metric))

    distant = [races(results, "distant").get(language, {}) for language in LANGUAGES]
    network = [races(results, "network").get(language, {}) for language in LANGUAGES]
    killed = results.get("killed", {})
    trips = (ratio(figure(r, OURS, "hand_over_ms"), figure(r, OURS, "ping_ms")) for r in distant)
    block = (ratio(figure(r, OURS, "rate"), figure(r, "BLOCK", "rate")) for r in distant)
    rates = (over_fastest(race, "rate") for race in network)
    waits = (over_fastest(race, "p99_ms") for race in network)
    idle = (max(killed[name]["figures"]) if name in killed else None for name in LANGUAGES)
    rows = [
        judged("distant: round trips per hand-over", "at most", 1.15, trips),
        judged("distant: acquisitions over raw `BLOCK`", "at least", 0.9, block),
        judged("network: acquisitions over the fastest rival", "above", 1, rates),
        judged("network: p99 wait over that rival", "below", 1, waits),
        judged("seconds idle behind 50 killed waiters, worst round", "at most", 2, idle),
    ]
    return table(["", "target", *LANGUAGES], rows)


def instructions() -> str:
    baseline = json.loads(COUNTS.read_text())
    counts = baseline["counts"]
    rows = [
        judged(title, "at most", limit, [counts[ours] / counts[other] if ours in counts else None])
        for title, ours, other, limit in (
            ("a hand-over, over `BLOCK`", "package_hand_over", "block_hand_over", 1.5),
            ("a free lock, over `SET NX` and a Lua release", "package_pair", "lua_pair", 0.95),
            (
                "the same once the package has subscribed",
                "package_pair_subscribed",
                "lua_pair",
                0.95,
            ),
        )
    ]
    return table(
        ["server instructions for a package's commands", "target", baseline["server"]], rows
    )


def accuracy(results: Results) -> str:
    """How closely the run kept to the network workload."""
    entrants = [own for race in races(results, "network").values() for own in race.values()]

    def span(metric: str, factor: float = 1) -> str:
        medians = [statistics.median(own[metric]) * factor for own in entrants if metric in own]
        return f"{min(medians):.2f} to {max(medians):.2f}" if medians else "n/a"

    lines = [
        f"During the network rounds a `PING` through the proxy took {span('ping_ms')} ms,",
        f"a hold {span('hold_ms')} ms,",
        f"and a JVM compiled for {span('jit_share', 100)} % of the time.",
    ]
    starving = [
        f"{library} ({language}, {workload})"
        for workload in COMPARED
        for language, race in races(results, workload).items()
        for library, own in race.items()
        if any(own.get("starved", ()))
    ]
    if starving:
        lines.append(f"Some waits were cut off {GRACE_S} s after a round: {', '.join(starving)}.")
    return "\n".join(lines)


def conditions(results: Results, parts: Iterable[str]) -> str:
    entries = [entry for part in parts for entry in results.get(part, {}).values()]

    def listed(field: str) -> str:
        return " and ".join(dict.fromkeys(entry[field] for entry in entries))

    software = dict.fromkeys(name for entry in entries for name in entry["software"])
    lines = [
        f"Measured on {listed('date')} at commit {listed('commit')}, on {listed('machine')},",
        f"with {', '.join([listed('server'), *software])}.",
    ]
    return "\n".join([*lines, BUSY] if any(entry["busy"] for entry in entries) else lines)


def headline(results: Results, header: list[str]) -> str:
    """Each package beside its fastest rival. The better figure of a pair is bold."""

    def pair(race: Race, metric: str) -> str:
        both = [figure(race, name, metric) for name in (OURS, best_rival(race, "rate"))]
        best = (max if metric == "rate" else min)(filter(None, both), default=None)
        return " / ".join(
            f"**{digits(one)}**" if one and one is best else digits(one) for one in both
        )

    rows = [
        [language, best_rival(race, "rate"), *(pair(race, metric) for metric in TITLES)]
        for language, race in races(results, "network").items()
    ]
    was_busy = any(entry["busy"] for entry in results.get("contention", {}).values())
    return table(header, rows) + (f"\n\n{BUSY}" if was_busy else "")


def by_server(results: Results, part: str, title: str) -> str:
    columns = {server: entry["figures"] for server, entry in results.get(part, {}).items()}
    names = dict.fromkeys(name for column in columns.values() for name in column)
    rows = [[name, *(digits(column.get(name)) for column in columns.values())] for name in names]
    return table([title, *columns], rows)


def by_library(results: Results, part: str, metrics: list[str]) -> str:
    rows = [
        [library, *(digits(figure(entry["figures"], library, metric)) for metric in metrics)]
        for entry in results.get(part, {}).values()
        for library in entry["figures"]
    ]
    return table(["", *(TITLES[metric] for metric in metrics)], rows)


def distant_quorum(results: Results) -> str:
    entries = [entry["figures"] for entry in results.get("distant-quorum", {}).values()]
    rows = [
        [
            name,
            str(own["lost"]),
            digits(own["one"]),
            f"{own['one'] / entry['redlock']:.2f}",
            digits(own["many"]),
            digits(own["many"] / own["one"]),
            own.get("failed", ""),
        ]
        for entry in entries
        for name, own in entry["packages"].items()
    ]
    header = ["", "locks lost", "one caller", "over redlock", "64 callers", "over one", "missed"]
    return table(header, rows) if rows else "No run is recorded."


def others(results: Results) -> str:
    base, states = "without the module", ["with the module", "a client waits for a lock"]
    rows = [
        [
            f"`{sent}`",
            digits(counts[base]),
            *(f"{counts[s] / counts[base] - 1:+.1%}" for s in states),
        ]
        for entry in results.get("others", {}).values()
        for sent, counts in entry["figures"].items()
    ]
    return table(["instructions", base, *states], rows)
