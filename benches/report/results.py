"""The recorded results, and the conditions under which each was measured."""

import json
import os
import platform
import re
import subprocess
import time
import tomllib
from pathlib import Path
from typing import Any

from clients import stores
from clients.languages import LANGUAGES
from testkit import ROOT

FILE = ROOT / "benches/baselines/results.json"

# By part, and then by language or server: the conditions, and the "figures".
Results = dict[str, dict[str, dict[str, Any]]]


def load() -> Results:
    recorded: Results = json.loads(FILE.read_text())
    return recorded


def save(results: Results) -> None:
    text = json.dumps(results, indent=2, ensure_ascii=False)
    # The rounds of a figure go on one line.
    FILE.write_text(
        re.sub(r"\[[^][{}]*\]", lambda rounds: " ".join(rounds[0].split()), text) + "\n"
    )


def rounded(figures: object) -> Any:
    return json.loads(json.dumps(figures), parse_float=lambda text: float(f"{float(text):.5g}"))


def output(*command: object) -> str:
    return subprocess.check_output(list(map(str, command)), cwd=ROOT, text=True).strip()


def commit() -> str:
    """The commit that is measured, with a plus if the sources differ from it."""
    sources = ("src", "crates", "clients", "benches", ":!benches/baselines", "Cargo.lock")
    changed = output("git", "status", "--porcelain", "--", *sources)
    return output("git", "rev-parse", "--short", "HEAD") + ("+" if changed else "")


def release() -> str:
    manifest = tomllib.loads((ROOT / "Cargo.toml").read_text())
    return str(manifest["workspace"]["package"]["version"])


def machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    gigabytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    name, kernel = model[1] if model else platform.machine(), platform.release().split("-")[0]
    return f"{name}, {os.cpu_count()} cores, {gigabytes:.0f} GB, Linux {kernel}"


def is_machine_busy() -> bool:
    """Whether other programs keep using more than half of the CPU time."""

    def idle_seconds() -> float:
        return float(Path("/proc/uptime").read_text().split()[1]) / (os.cpu_count() or 1)

    for _ in range(5):
        before = idle_seconds()
        time.sleep(0.1)
        if idle_seconds() - before > 0.05:
            return False
    return True


def software(part: str, subject: str) -> list[str]:
    """The versions that no lock file names."""
    commands: dict[str, Any] = {}
    if subject in LANGUAGES:
        commands[subject] = LANGUAGES[subject].version
    for name in {"stores": list(stores.STORES), "shipped-quorum": ["etcd"]}.get(part, []):
        _, _, is_installed, version = stores.STORES[name]
        if is_installed():
            commands[name] = version()
    number = re.compile(r"\d+(?:\.\d+)+")
    return [f"{name} {number.findall(output(*command))[0]}" for name, command in commands.items()]


def conditions(part: str, subject: str) -> dict[str, object]:
    return {
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "commit": commit(),
        "release": release(),
        "machine": machine(),
        "software": software(part, subject),
    }
