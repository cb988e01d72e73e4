"""The tables of the users' pages. Every verdict in them follows from the results."""

import statistics
from collections.abc import Iterable, Sequence

from clients.languages import OURS, SETUPS
from report.figures import (
    FREE,
    TITLES,
    Standing,
    digits,
    figure,
    hundredths,
    races,
    standing,
    standings,
    worst,
)
from report.results import Results

# The workloads and figures in which rivals are compared.
COMPARED: dict[str, tuple[list[str], list[str]]] = {
    "free": (list(FREE), ["rate", "cpu_us"]),
    "network": (["network"], list(TITLES)),
    "loopback": (["loopback"], list(TITLES)),
}


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (header, *rows)]
    if len(lines) == 1:
        return "No run is recorded."
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def rival_of(found: Standing) -> str:
    """Without its Redis client, which is that of the package."""
    return found.rival.removesuffix(SETUPS[found.package].suffix)


def free(results: Results) -> str:
    found = standings(results, FREE, "rate")
    rows = []
    for package in SETUPS:
        own = {one.workload: one for one in found if one.package == package}
        if not own:
            continue
        cells = [hundredths(own.get(workload)) for workload in FREE]
        callers: dict[str, list[str]] = {}
        for workload, one in own.items():
            callers.setdefault(rival_of(one), []).append(str(FREE[workload]))
        rivals = (
            f"{rival} ({', '.join(counts)})" if len(callers) > 1 else rival
            for rival, counts in callers.items()
        )
        rows.append([package, *cells, ", ".join(rivals)])
    return table(["callers", *map(str, FREE.values()), "fastest rival"], rows)


def contended(results: Results, workload: str) -> str:
    def cell(found: Standing | None) -> str:
        if not found:
            return "n/a"
        ours, theirs = digits(found.ours), digits(found.theirs)
        pair = f"**{ours}**/{theirs}"
        return f"{pair} {rival_of(found)}"

    rows = [
        [package, *(cell(standing(package, workload, metric, race)) for metric in TITLES)]
        for package, race in races(results, workload).items()
        if race
    ]
    return table(["ours/best rival's", *TITLES.values()], rows)


def losses(results: Results) -> str:
    rows = []
    for title, (workloads, metrics) in COMPARED.items():
        for metric in metrics:
            lost = [one for one in standings(results, workloads, metric) if one.lead < 1]
            if not (lowest := worst(lost)):
                continue
            load = f" ({FREE[lowest.workload]})" if lowest.workload in FREE else ""
            noise = ", may be noise" if lowest.ours.overlaps(lowest.theirs) else ""
            rows.append(
                [
                    f"{title}: {TITLES[metric]}",
                    str(len({one.package for one in lost})),
                    f"{lowest.package}{load}",
                    f"**{digits(lowest.ours)}**/{digits(lowest.theirs)} {rival_of(lowest)}{noise}",
                ]
            )
    header = ["", f"our libraries behind, of {len(SETUPS)}", "worst (callers)", "ours/rival's"]
    return table(header, rows) if rows else "No rival had a better figure in this run."


def cost(results: Results) -> str:
    servers = {server: entry["figures"] for server, entry in results.get("cost", {}).items()}
    columns = [
        (f"{server}, {unit}", race, metric)
        for metric, unit in (("cpu_us", "CPU time in µs"), ("instructions", "instructions"))
        for server, race in servers.items()
        if any(metric in own for own in race.values())
    ]
    ways = dict.fromkeys(way for race in servers.values() for way in race)
    rows = [
        [way, *(digits(figure(race, way, metric)) for _, race, metric in columns)] for way in ways
    ]
    return table(["acquire and release", *(title for title, _, _ in columns)], rows)


def latency(results: Results) -> str:
    servers = {server: entry["figures"] for server, entry in results.get("latency", {}).items()}
    if not servers:
        return table([], [])
    columns = {
        f"{server}, {name}": {row: own[name] for row, own in figures["milliseconds"].items()}
        for server, figures in servers.items()
        for name in ("median", "p99")
    }
    sync_ms = digits(statistics.median(figures["sync_ms"] for figures in servers.values()))
    return f"{of_columns('milliseconds', columns)}\n\nA sync of the disk took {sync_ms} ms."


def by_server(results: Results, part: str, title: str) -> str:
    columns = {server: entry["figures"] for server, entry in results.get(part, {}).items()}
    return of_columns(title, columns)


def of_columns(title: str, columns: dict[str, dict[str, float]]) -> str:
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
    def span(rates: list[float]) -> str:
        return " to ".join(dict.fromkeys([digits(min(rates)), digits(max(rates))]))

    rows = []
    for entry in results.get("distant-quorum", {}).values():
        for title, prefix in ((f"{OURS}, all client libraries", OURS), ("redlock", "redlock")):
            own = [found for name, found in entry["figures"].items() if name.startswith(prefix)]
            rows.append([title, *(span([one[load] for one in own]) for load in ("one", "many"))])
    return table(["acquisitions a second", "one caller", "64 callers"], rows)


def shipped_quorum(results: Results) -> str:
    if not (entries := list(results.get("shipped-quorum", {}).values())):
        return table([], [])
    by_load, sync_ms = (entries[0]["figures"][name] for name in ("races", "sync_ms"))
    rows = [
        [name, *(digits(figure(race, name, "rate")) for race in by_load.values())]
        for name in next(iter(by_load.values()))
    ]
    return f"{table(['', *by_load], rows)}\n\nA sync of that disk took {digits(sync_ms)} ms."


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
