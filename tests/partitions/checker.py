"""Checks holds with the checker of tests/system/faults: one holder, and rising tokens."""

import subprocess
from pathlib import Path

from load import Hold
from sandbox import RESULTS

SOURCE = Path(__file__).with_name("checker.rs")
PROGRAM = RESULTS / "checker"
WORDS = {"Overlap": "two holders", "Token": "a token did not rise"}


def build():
    """Compiles the checker if a source is newer, and shows that it finds planted faults."""
    sources = [SOURCE, *(SOURCE.parents[1] / "system/faults").rglob("*.rs")]
    if not PROGRAM.exists() or any(it.stat().st_mtime > PROGRAM.stat().st_mtime for it in sources):
        subprocess.run(["rustc", "--edition=2024", SOURCE, "-o", PROGRAM], check=True)
    first = Hold("k", "client0", "fixed", token=5, since=1, until=2)
    second = Hold("k", "client1", "fixed", token=6, since=2.001, until=3)
    for changes, faults in [
        ({}, []),
        ({"key": "other", "since": 1.5, "token": 4}, []),
        ({"since": 1.999}, ["two holders"]),
        ({"since": 1.5, "until": 1.5}, ["two holders"]),
        ({"token": 5}, ["a token did not rise"]),
    ]:
        found = [fault for fault, _ in violations([first, second._replace(**changes)])]
        assert found == faults, f"the checker finds {found} after {changes}"


def violations(holds):
    """Each fault in words, with the holds that show it."""
    keys = sorted({hold.key for hold in holds})
    lines = "".join(
        f"{keys.index(hold.key)} {hold.token} {hold.since * 1e9:.0f} {hold.until * 1e9:.0f}\n"
        for hold in holds
    )
    report = subprocess.check_output([PROGRAM], input=lines, text=True)
    return [
        (WORDS.get(rule, rule), [holds[int(index)] for index in indices])
        for rule, *indices in map(str.split, report.splitlines())
    ]
