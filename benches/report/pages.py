"""Writes the plots, and the passages between `<!-- NAME -->` and `<!-- end -->` in the pages."""

import sys
from pathlib import Path

from catalogue import BY_LANGUAGE, BY_SERVER
from report import plot, tables
from report.figures import TITLES, races
from report.results import Results
from testkit import ROOT

FOLDER = ROOT / "docs/benchmarks"
END = "<!-- end -->"

PLOTS = {
    "network": "Network: 100 clients in 10 processes, 0.5 ms each way, holds of 1 ms",
    "loopback": "Loopback: 8 clients in 8 processes, each releases the lock at once",
    "free": "Free: one client on loopback, nobody else wants the lock",
}
ENGLISH = ["redis-lock / rival", "fastest rival", *TITLES.values()]
CHINESE = [
    "redis-lock / 对比库",
    "最快的对比库",
    "每秒加锁次数",
    "p99 等待（ms）",
    "最长等待（ms）",
    "每次加锁的服务端 CPU（µs）",
]


def filled(page: Path, passages: dict[str, str]) -> str:
    text = page.read_text()
    for name, passage in passages.items():
        before, marker, rest = text.partition(f"<!-- {name} -->")
        if END not in rest:
            raise ValueError(f"{page} lacks <!-- {name} --> or its {END}")
        text = f"{before}{marker}\n\n{passage}\n\n{rest[rest.index(END) :]}"
    return text


def rendered(results: Results) -> dict[Path, str]:
    passages = {
        ROOT / "README.md": {"benchmarks": tables.headline(results, ENGLISH)},
        ROOT / "README.zh-CN.md": {"benchmarks": tables.headline(results, CHINESE)},
        FOLDER / "README.md": {
            "losses": tables.losses(results),
            "targets": f"{tables.targets(results)}\n\n{tables.instructions()}",
            "conditions": f"{tables.conditions(results, BY_LANGUAGE)}\n{tables.accuracy(results)}",
        },
        FOLDER / "server.md": {
            "conditions": tables.conditions(results, BY_SERVER),
            "bus": tables.by_server(results, "bus", "per hand-over and other node"),
            "memory": tables.by_server(results, "memory", "bytes"),
            "handover": tables.by_server(results, "handover", "server CPU per hand-over, µs"),
            "expiry": tables.by_server(results, "expiry", "from expiry to the next holder, ms"),
            "others": tables.others(results),
            "quorum": tables.by_library(results, "quorum", ["rate", "cpu_us"]),
            "distant-quorum": tables.distant_quorum(results),
            "stores": tables.by_library(results, "stores", ["rate"]),
        },
    }
    files = {page: filled(page, its) for page, its in passages.items()}
    for name, title in PLOTS.items():
        files[FOLDER / f"{name}.svg"] = plot.bars(
            title, races(results, name), tables.COMPARED[name]
        )
    return files


def write(results: Results) -> None:
    for path, text in rendered(results).items():
        path.write_text(text)


def check(results: Results) -> None:
    for path, text in rendered(results).items():
        if not path.exists() or path.read_text() != text:
            page = path.relative_to(ROOT)
            sys.exit(f"{page} differs from benches/baselines: run python3 benches/run.py --render")
