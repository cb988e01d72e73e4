"""Where and how well the figures were measured. The parts may come from different machines."""

import re
import statistics
from collections import Counter
from collections.abc import Iterable
from typing import Any

from clients.race import GRACE_S
from report.figures import by_language
from report.results import Results
from report.tables import table

BUSY = "**Measured on a busy machine: do not rely on these times.**"


def processor(machine: str) -> str:
    """The short name of a machine.

    >>> processor("Intel(R) Xeon(R) Processor @ 2.60GHz, 2 cores, 24 GB, Linux 7.3.0")
    'Intel Xeon'
    """
    return re.sub(r"\((R|TM)\)| (Processor|CPU)| @.*", "", machine.split(",", maxsplit=1)[0])


def cores(machine: str) -> str:
    """The number of cores of a machine.

    >>> cores("AMD EPYC, 2 cores, 24 GB, Linux 7.3.0")
    '2'
    """
    return machine.partition(" cores")[0].split()[-1]


def listed(values: Iterable[str]) -> str:
    return ", ".join(dict.fromkeys(values))


def entries(results: Results, parts: Iterable[str]) -> list[dict[str, Any]]:
    return [entry for part in parts for entry in results.get(part, {}).values()]


def releases(measured: Iterable[dict[str, Any]]) -> list[str]:
    """The distinct releases, oldest first.

    >>> releases({"release": release} for release in ("0.1.10", "0.1.9", "0.1.10"))
    ['0.1.9', '0.1.10']
    """
    found = {entry["release"] for entry in measured}
    return sorted(found, key=lambda release: [int(part) for part in re.findall(r"\d+", release)])


def origin(entry: dict[str, Any]) -> tuple[str, str]:
    return entry["release"], entry["machine"]


def captioned(results: Results, tables: dict[str, tuple[str, list[str]]]) -> dict[str, str]:
    """The passages of a page, from each table's text and the parts that it shows.

    The passage "measured" names the release and machine of most figures. Only a table with other
    figures gets a caption.

    >>> old, new = ({"machine": "A, 2 cores", "busy": False, "release": name} for name in "12")
    >>> results = {"free": {"Go": new, "Rust": new}, "bus": {"redis": old}}
    >>> page = captioned(results, {"a": ("A", ["free"]), "b": ("B", ["bus"]), "c": ("C", ["new"])})
    >>> page["measured"]
    'Unless a table says otherwise, the figures are of release 2, on one A with 2 cores.'
    >>> page["a"], page["b"].splitlines(), page["c"]
    ('A', ['B', '', '*Release 1, on A.*'], 'C')
    >>> results["free"]["Go"] = {**new, "busy": True}
    >>> BUSY in captioned(results, {"a": ("A", ["free"])})["a"]
    True
    """
    shown = entries(results, (part for _, parts in tables.values() for part in parts))
    usual = max(origins := Counter(map(origin, shown)), key=origins.__getitem__, default=None)
    passages = {"measured": "No run is recorded."}
    if usual:
        release, machine = usual
        passages["measured"] = (
            f"Unless a table says otherwise, the figures are of release {release}, "
            f"on one {processor(machine)} with {cores(machine)} cores."
        )
    for name, (text, parts) in tables.items():
        own, notes = entries(results, parts), []
        if any(origin(entry) != usual for entry in own):
            notes.append(measured(results, parts))
        if any(entry["busy"] for entry in own):
            notes.append(BUSY)
        passages[name] = f"{text}\n\n{' '.join(notes)}".rstrip()
    return passages


def measured(results: Results, parts: Iterable[str]) -> str:
    """The caption of a table. If it has figures of several machines, this says which are whose.

    >>> a, b = ({"machine": f"{name}, 2 cores", "busy": False, "release": "1"} for name in "AB")
    >>> results = {"free": {"Go": a, "Rust": b}, "killed": {"Go": a, "Rust": a}}
    >>> measured(results, ["killed"])
    '*Release 1, on A.*'
    >>> measured(results, ["free", "killed"])
    '*Release 1, on A (`free` for Go, `killed`) and B (`free` for Rust).*'
    """
    shares: dict[str, list[str]] = {}
    for part in parts:
        subjects: dict[str, list[str]] = {}
        for subject, entry in results.get(part, {}).items():
            subjects.setdefault(processor(entry["machine"]), []).append(subject)
        for name, own in subjects.items():
            which = f" for {' and '.join(own)}" if len(subjects) > 1 else ""
            shares.setdefault(name, []).append(f"`{part}`{which}")
    names = (
        f"{name} ({', '.join(own)})" if len(shares) > 1 else name for name, own in shares.items()
    )
    found = releases(entries(results, parts))
    title = "Releases" if len(found) > 1 else "Release"
    return f"*{title} {' and '.join(found)}, on {' and '.join(names)}.*"


def machines(results: Results, parts: Iterable[str]) -> str:
    """A row for each release and machine."""
    groups: dict[tuple[str, str], list[tuple[str, dict[str, Any]]]] = {}
    for part in parts:
        for entry in entries(results, [part]):
            groups.setdefault(origin(entry), []).append((part, entry))
    rows = []
    for (release, machine), own in groups.items():
        software = (name for _, entry in own for name in (entry["server"], *entry["software"]))
        rows.append([listed(f"`{part}`" for part, _ in own), release, machine, listed(software)])
    return table(["parts", "release", "machine", "software"], rows)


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
        for workload in ("network", "loopback")
        for language, race in by_language(results, workload).items()
        for library, own in race.items()
        if any(own.get("starved", ()))
    ]
    if starving:
        lines.append(f"Some waits were cut off {GRACE_S} s after a round: {', '.join(starving)}.")
    return "\n".join(lines)
