"""Writes the plots, and the passages between `<!-- NAME -->` and `<!-- end -->` in the pages."""

import sys
from pathlib import Path

from catalogue import BY_LANGUAGE, BY_SERVER
from report import plot, tables, targets
from report.figures import TITLES, by_language
from report.results import Results
from testkit import ROOT

FOLDER = ROOT / "docs/benchmarks"
END = "<!-- end -->"

PLOTS = {
    "network": "Network: 100 clients in 10 processes, 0.5 ms each way, holds of 1 ms",
    "loopback": "Loopback: 8 clients in 8 processes, each releases the lock at once",
    "free": "Free: one caller on loopback, nobody else wants its lock",
    "free-64": "Free: 64 callers in one process on loopback, each with a lock of its own",
}
ENGLISH = {
    "free": "**A free lock** on loopback, in acquisitions a second:",
    "contended": "**A contended lock:** 100 clients hold it for 1 ms each, 0.5 ms from the server.",
    "pair": "redis-lock / rival",
    "rival": "fastest rival",
    "one": "one caller",
    "many": "64 callers",
    **TITLES,
}
CHINESE = {
    "free": "**无竞争的锁**，本机回环，每秒加锁次数：",
    "contended": "**有竞争的锁：** 100 个客户端争一把锁，每次持有 1 ms，网络单程 0.5 ms。",
    "pair": "redis-lock / 对比库",
    "rival": "最快的对比库",
    "one": "1 个调用方",
    "many": "64 个调用方",
    "rate": "每秒加锁次数",
    "p99_ms": "p99 等待（ms）",
    "longest_ms": "最长等待（ms）",
    "cpu_us": "每次加锁的服务端 CPU（µs）",
}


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
            "free-targets": targets.free(results),
            "contended-targets": targets.contended(results),
            "server-targets": targets.server(results),
            "conditions": f"{tables.conditions(results, BY_LANGUAGE)}\n{tables.accuracy(results)}",
        },
        FOLDER / "server.md": {
            "conditions": tables.conditions(results, BY_SERVER),
            "cost": tables.cost(results),
            "bus": tables.by_server(results, "bus", "per hand-over and other node"),
            "memory": tables.by_server(results, "memory", "bytes"),
            "handover": tables.by_server(results, "handover", "server CPU per hand-over, µs"),
            "expiry": tables.by_server(results, "expiry", "from expiry to the next holder, ms"),
            "others": tables.others(results),
            "quorum": tables.by_library(results, "quorum", ["rate", "cpu_us"]),
            "distant-quorum": tables.distant_quorum(results),
            "shipped-quorum": tables.shipped_quorum(results),
            "stores": tables.by_library(results, "stores", ["rate"]),
        },
    }
    files = {page: filled(page, its) for page, its in passages.items()}
    for name, title in PLOTS.items():
        files[FOLDER / f"{name}.svg"] = plot.bars(
            title, by_language(results, name), tables.COMPARED[name]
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
