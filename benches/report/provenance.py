"""Where and how well the figures were measured. The parts may come from different machines."""

import re
import statistics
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


def measured(results: Results, parts: Iterable[str]) -> str:
    """The line under a table. If it has figures of several machines, this says which are whose.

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
    if not shares:
        return ""
    names = (
        f"{name} ({', '.join(own)})" if len(shares) > 1 else name for name, own in shares.items()
    )
    releases = listed(entry["release"] for entry in entries(results, parts))
    line = f"*Release {releases}, on {' and '.join(names)}.*"
    return f"{line} {BUSY}" if any(entry["busy"] for entry in entries(results, parts)) else line


def machines(results: Results, parts: Iterable[str]) -> str:
    """A row for each release and machine."""
    groups: dict[tuple[str, str], list[tuple[str, dict[str, Any]]]] = {}
    for part in parts:
        for entry in entries(results, [part]):
            groups.setdefault((entry["release"], entry["machine"]), []).append((part, entry))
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
