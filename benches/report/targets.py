"""The project's targets for speed, and the tables that judge the results by them."""

import json
import operator

from clients.languages import BARE, OURS, SETUPS
from report.figures import FREE, Figure, digits, figure, paired, races, ratio, standing, standings
from report.results import Results
from report.tables import table
from server.count_instructions import COUNTS

BOUNDS = {
    "at most": operator.le,
    "at least": operator.ge,
    "above": operator.gt,
    "below": operator.lt,
}

# The least share of the fastest rival's rate for a free lock, by number of callers.
FREE_TARGETS = {1: 1.0, 2: 1.0, 4: 1.0, 16: 1.2, 64: 1.2}


def judged(bound: str, limit: float, *values: float | Figure | None) -> list[str]:
    """The cells of a target and its values, which are marked where they miss it."""

    def cell(value: float | Figure | None) -> str:
        median = value.value if isinstance(value, Figure) else value
        is_met = median is None or BOUNDS[bound](median, limit)
        return digits(median) if is_met else f"**{digits(median)}, missed**"

    return [f"{bound} {limit}", *map(cell, values)]


def spread(found: Figure | None) -> str:
    return f"{digits(found.low)} to {digits(found.high)}" if found else ""


def free(results: Results) -> str:
    """The target of each cell of the users' table, which is marked where the result misses it."""
    found = {(one.package, one.workload): one for one in standings(results, FREE, "rate")}

    def cell(package: str, workload: str) -> str:
        target = FREE_TARGETS[FREE[workload]]
        if not (own := found.get((package, workload))):
            return f"{target}, not measured"
        # Judge the figure that the users' table shows.
        reached = round(own.ratio, 2)
        return str(target) if reached >= target else f"**{target}, missed: {reached:.2f}**"

    rows = [[package, *(cell(package, workload) for workload in FREE)] for package in SETUPS]
    return table(["callers", *map(str, FREE.values())], rows)


def bare(results: Results) -> str:
    """What a package costs one caller beyond its two commands."""
    rows = [
        [package, digits(found), spread(found)]
        for package, race in races(results, next(iter(FREE))).items()
        if (found := paired(race, OURS, BARE, "rate"))
    ]
    return table(["package", f"its rate ÷ that of `{BARE}`", "range"], rows)


def contended(results: Results) -> str:
    def over_best(metric: str) -> list[float | None]:
        network = races(results, "network").items()
        found = (standing(package, "network", metric, race) for package, race in network)
        return [one.ratio if one else None for one in found]

    distant, killed = (races(results, workload).values() for workload in ("distant", "killed"))
    trips = (ratio(figure(r, OURS, "hand_over_ms"), figure(r, OURS, "ping_ms")) for r in distant)
    block = (ratio(figure(r, OURS, "rate"), figure(r, "BLOCK", "rate")) for r in distant)
    rates, waits = over_best("rate"), over_best("p99_ms")
    idle = (found.high if (found := figure(race, OURS, "idle_s")) else None for race in killed)
    rows = [
        ["network: rate ÷ that of the fastest rival", *judged("above", 1, *rates)],
        ["network: p99 wait ÷ that of the best rival in it", *judged("below", 1, *waits)],
        ["distant: round trips per hand-over", *judged("at most", 1.15, *trips)],
        ["distant: rate ÷ that of `BLOCK` without a package", *judged("at least", 0.9, *block)],
        ["killed: seconds until the next grant, worst round", *judged("at most", 2, *idle)],
    ]
    return table(["", "target", *SETUPS], rows)


def distant_quorum(results: Results) -> str:
    def over(rate: float, other: float) -> str:
        return digits(rate / other if other else None)

    rows = [
        [
            name,
            over(own["one"], entry["figures"]["redlock"]["one"]),
            over(own["many"], own["one"]),
            str(own["lost"]),
            own.get("failed", ""),
        ]
        for entry in results.get("distant-quorum", {}).values()
        for name, own in entry["figures"].items()
        if name.startswith(OURS)
    ]
    return table(["", "one caller ÷ redlock's", "64 callers ÷ one", "locks lost", "missed"], rows)


def instructions() -> str:
    baseline = json.loads(COUNTS.read_text())
    counts = baseline["counts"]
    rows = [
        [title, *judged("at most", limit, counts[ours] / counts[other])]
        for title, ours, other, limit in (
            ("a free lock ÷ `SET NX` with a Lua release", "package_pair", "lua_pair", 0.95),
            ("the same after having had to wait", "package_pair_subscribed", "lua_pair", 0.95),
            ("a hand-over ÷ one with `BLOCK`", "package_hand_over", "block_hand_over", 1.5),
        )
    ]
    return table([f"a package's commands on {baseline['server']}", "target", "counted"], rows)
