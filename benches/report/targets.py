"""The project's targets for speed, and the tables that judge the results by them."""

import json
import operator

from clients.languages import BARE, OURS, SETUPS
from report.figures import Figure, Race, best_rival, digits, figure, paired, races, ratio
from report.results import Results
from report.tables import table
from server import free_lock
from server.count_instructions import COUNTS

BOUNDS = {
    "at most": operator.le,
    "at least": operator.ge,
    "above": operator.gt,
    "below": operator.lt,
}
# The least rate of a free lock: of one caller over the usual library and over the bare commands,
# and of 64 callers over that library.
FREE = {
    "Python": ("redis-py", 1.05, 0.85, 1.4),
    "Python asyncio": ("redis-py (asyncio)", 0.85, 0.8, 1.5),
    "Node.js": ("redis-semaphore", 0.9, 0.85, 0.85),
    "Java Lettuce": ("", None, 0.8, None),
    "Java Jedis": ("", None, 0.8, None),
    "Go": ("redsync", 1.1, 0.7, 1.3),
    "Rust": ("rslock", 0.93, 0.9, 0.9),
}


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
    one, many = races(results, "free"), races(results, "free-64")
    rows = []
    for title, (rival, over_rival, over_bare, many_over_rival) in FREE.items():
        for callers, race, other, limit in (
            ("1", one[title], rival, over_rival),
            ("1", one[title], BARE, over_bare),
            ("64", many[title], rival, many_over_rival),
        ):
            if limit:
                found = paired(race, OURS, other, "rate")
                row = [title, callers, other, *judged("at least", limit, found), spread(found)]
                rows.append(row)
    return table(["package", "callers", "its rate ÷ that of", "target", "median", "range"], rows)


def contended(results: Results) -> str:
    def over_fastest(race: Race, metric: str) -> float | None:
        return ratio(figure(race, OURS, metric), figure(race, best_rival(race, "rate"), metric))

    distant, network, killed = (
        races(results, workload).values() for workload in ("distant", "network", "killed")
    )
    trips = (ratio(figure(r, OURS, "hand_over_ms"), figure(r, OURS, "ping_ms")) for r in distant)
    block = (ratio(figure(r, OURS, "rate"), figure(r, "BLOCK", "rate")) for r in distant)
    rates = (over_fastest(race, "rate") for race in network)
    waits = (over_fastest(race, "p99_ms") for race in network)
    idle = (found.high if (found := figure(race, OURS, "idle_s")) else None for race in killed)
    rows = [
        ["network: rate ÷ that of the fastest rival", *judged("above", 1, *rates)],
        ["network: p99 wait ÷ that of the same rival", *judged("below", 1, *waits)],
        ["distant: round trips per hand-over", *judged("at most", 1.15, *trips)],
        ["distant: rate ÷ that of `BLOCK` without a package", *judged("at least", 0.9, *block)],
        ["killed: seconds until the next grant, worst round", *judged("at most", 2, *idle)],
    ]
    return table(["", "target", *SETUPS], rows)


def server(results: Results) -> str:
    rows = []
    for name, entry in results.get("cost", {}).items():
        found = paired(entry["figures"], free_lock.PACKAGE, free_lock.LUA, "cpu_us")
        title = "CPU time of a free lock ÷ that of `SET NX` with a Lua release, pipelined"
        rows.append([title, name, *judged("at most", 1, found), spread(found)])
    baseline = json.loads(COUNTS.read_text())
    counts = baseline["counts"]
    for title, ours, other, limit in (
        ("instructions for the same, not pipelined", "package_pair", "lua_pair", 0.95),
        ("the same after the package has had to wait", "package_pair_subscribed", "lua_pair", 0.95),
        (
            "instructions of a hand-over ÷ those with `BLOCK`",
            "package_hand_over",
            "block_hand_over",
            1.5,
        ),
    ):
        value = counts[ours] / counts[other]
        rows.append([title, baseline["server"], *judged("at most", limit, value), ""])
    return table(["for a package's commands", "server", "target", "measured", "range"], rows)
