"""Writes the plots, and the passages between `<!-- NAME -->` and `<!-- end -->` in the pages."""

import sys
from pathlib import Path

from catalogue import BY_LANGUAGE, BY_SERVER
from report import headline, headline_plot, plot, provenance, tables, targets
from report.figures import FREE, TITLES, by_language
from report.results import Results
from testkit import ROOT

FOLDER = ROOT / "docs/benchmarks"
END = "<!-- end -->"

CONTENDED_PLOTS = {
    "network": "Simulated network: 100 clients in 10 processes, 0.5 ms each way, holds of 1 ms",
    "loopback": "Loopback: 8 clients in 8 processes, no work under the lock",
}
FREE_PLOT = "Free, in acquisitions a second: one process on loopback, a lock for each caller"
# A fifth panel would leave no room for the bars.
PLOTTED_CALLERS = (1, 4, 16, 64)


def filled(page: Path, passages: dict[str, str]) -> str:
    text = page.read_text()
    for name, passage in passages.items():
        before, marker, rest = text.partition(f"<!-- {name} -->")
        if END not in rest:
            raise ValueError(f"{page} lacks <!-- {name} --> or its {END}")
        text = f"{before}{marker}\n\n{passage}\n\n{rest[rest.index(END) :]}"
    return text


def passages(results: Results) -> dict[Path, dict[str, str]]:
    libraries = {
        "free": (tables.free(results), ["free"]),
        "network": (tables.contended(results, "network"), ["contention"]),
        "losses": (tables.losses(results), ["free", "contention"]),
    }
    server = {
        "latency": tables.latency(results),
        "cost": tables.cost(results),
        "memory": tables.by_server(results, "memory", "bytes"),
        "others": tables.others(results),
        "quorum": tables.by_library(results, "quorum", ["rate", "cpu_us"]),
        "distant-quorum": tables.distant_quorum(results),
        "shipped-quorum": tables.shipped_quorum(results),
        "stores": tables.by_library(results, "stores", ["rate"]),
    }
    handover = {
        "handover": tables.by_server(results, "handover", "server CPU per hand-over, µs"),
        "expiry": tables.by_server(results, "expiry", "from expiry to the next holder, ms"),
        "bus": tables.by_server(results, "bus", "per hand-over and other node"),
    }
    contributors = {
        "free-targets": (targets.free(results), ["free"]),
        "bare": (targets.bare(results), ["free"]),
        "contended-targets": (targets.contended(results), ["contention", "killed"]),
        "quorum-targets": (targets.distant_quorum(results), ["distant-quorum"]),
        **{part: (text, [part]) for part, text in handover.items()},
    }
    return {
        ROOT / "README.md": {"benchmarks": headline.lines(results, headline.ENGLISH)},
        ROOT / "README.zh-CN.md": {"benchmarks": headline.lines(results, headline.CHINESE)},
        FOLDER / "README.md": provenance.captioned(results, libraries),
        FOLDER / "server.md": provenance.captioned(
            results, {part: (text, [part]) for part, text in server.items()}
        ),
        ROOT / "docs/contributing/performance.md": {
            **provenance.captioned(results, contributors),
            "server-targets": targets.instructions(),
            "accuracy": provenance.accuracy(results),
            "machines": provenance.machines(results, [*BY_LANGUAGE, *BY_SERVER]),
        },
    }


def plots(results: Results) -> dict[Path, str]:
    free = [
        plot.Panel(f"callers: {callers}", "rate", by_language(results, workload))
        for workload, callers in FREE.items()
        if callers in PLOTTED_CALLERS
    ]
    files = {
        FOLDER / "headline.svg": headline_plot.picture(results),
        FOLDER / "free.svg": plot.bars(FREE_PLOT, free),
    }
    for workload, title in CONTENDED_PLOTS.items():
        races = by_language(results, workload)
        panels = [plot.Panel(name, metric, races) for metric, name in TITLES.items()]
        files[FOLDER / f"{workload}.svg"] = plot.bars(title, panels)
    return files


def rendered(results: Results) -> dict[Path, str]:
    return {page: filled(page, its) for page, its in passages(results).items()} | plots(results)


def write(results: Results) -> None:
    for path, text in rendered(results).items():
        path.write_text(text)


def check(results: Results) -> None:
    for path, text in rendered(results).items():
        if not path.exists() or path.read_text() != text:
            page = path.relative_to(ROOT)
            sys.exit(f"{page} differs from benches/baselines: run python3 benches/run.py --render")
