"""The generated passages of the pages. Every verdict in them follows from the results."""

import statistics
from collections.abc import Iterable, Sequence

from clients.languages import OURS, SETUPS
from clients.race import GRACE_S
from report.figures import TITLES, Race, best_rival, by_language, digits, figure, races
from report.results import Results

# The figures that are compared in each workload.
COMPARED = {
    "free": ["rate", "cpu_us"],
    "free-64": ["rate", "cpu_us"],
    "network": list(TITLES),
    "loopback": list(TITLES),
}
BUSY = "**Measured on a busy machine: do not rely on these times.**"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (header, *rows)]
    if len(lines) == 1:
        return "No run is recorded."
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
    labels = {"free": "free, one caller", "free-64": "free, 64 callers"}
    rows = []
    for workload, metrics in COMPARED.items():
        for metric in metrics:
            cells = [loss(race, metric) for race in races(results, workload).values()]
            if any(cells):
                title = f"{labels.get(workload, workload)}: {TITLES[metric].split(',')[0]}"
                rows.append([title, *cells])
    return table(["", *SETUPS], rows) if rows else "No rival had a better figure in this run."


def accuracy(results: Results) -> str:
    """How closely the run kept to the network workload."""
    entrants = [own for race in by_language(results, "network").values() for own in race.values()]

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
        for language, race in by_language(results, workload).items()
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
        f"Measured on {listed('date')} on {listed('machine')},",
        f"with {', '.join([listed('server'), *software])}.",
    ]
    return "\n".join([*lines, BUSY] if any(entry["busy"] for entry in entries) else lines)


def headline(results: Results, words: dict[str, str]) -> str:
    """Each package beside its fastest rival. The better figure of a pair is bold."""

    def pairs(race: Race, metrics: Iterable[str]) -> list[str]:
        rival = best_rival(race, "rate")
        cells = [rival.removesuffix(" (asyncio)") or "n/a"]
        for metric in metrics:
            both = [figure(race, name, metric) for name in (OURS, rival)]
            best = (max if metric == "rate" else min)(filter(None, both), default=None)
            marked = (f"**{digits(one)}**" if one and one is best else digits(one) for one in both)
            cells.append(" / ".join(marked))
        return cells

    one, many, network = (races(results, name) for name in ("free", "free-64", "network"))
    passages = [
        words["free"],
        table(
            [words[name] for name in ("pair", "rival", "one", "rival", "many")],
            ([name, *pairs(one[name], ["rate"]), *pairs(many[name], ["rate"])] for name in SETUPS),
        ),
        words["contended"],
        table(
            [words[name] for name in ("pair", "rival", *TITLES)],
            ([name, *pairs(network[name], TITLES)] for name in SETUPS),
        ),
    ]
    entries = (entry for part in ("free", "contention") for entry in results.get(part, {}).values())
    return "\n\n".join([*passages, BUSY] if any(entry["busy"] for entry in entries) else passages)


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
    def over(rate: float, other: float) -> str:
        return digits(rate / other if other else None)

    rows = [
        [
            name,
            digits(own["one"]),
            over(own["one"], entry["figures"]["redlock"]["one"]),
            digits(own["many"]),
            over(own["many"], own["one"]),
            str(own.get("lost", "")),
            own.get("failed", ""),
        ]
        for entry in results.get("distant-quorum", {}).values()
        for name, own in entry["figures"].items()
    ]
    header = ["", "one caller", "÷ redlock", "64 callers", "÷ one caller", "locks lost", "missed"]
    return table(header, rows)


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
