"""Compares the module with other ways to have a lock, on the same server in the same run.

Machines differ and are shared, so what counts are ratios between ways that took turns. benches/catalogue.py
says what is measured, figures.py makes a figure of the rounds, and page.py a page of the figures.
"""

import json
import pathlib
import platform
import re
import subprocess
import sys
import time

import cargo
from catalogue import ON_FIRST_SERVER, PARTS
from clients import stores
from report.page import rendered
from scale import SMOKE
from server import count_instructions
from server.measure import OTHER_ROUNDS, RIVAL_ROUNDS, ROUNDS
from testkit import MODULE, ROOT

RESULTS = ROOT / "benches/baselines/results.json"


def said(*command):
    return subprocess.run(list(map(str, command)), check=True, capture_output=True, text=True).stdout


def commit():
    """The commit that is measured, with a mark if the sources are not those of it."""
    sources = ("src", "crates", "clients", "benches", ":!benches/baselines", "Cargo.lock")
    changed = said("git", "-C", ROOT, "status", "--porcelain", "--", *sources)
    return said("git", "-C", ROOT, "rev-parse", "--short", "HEAD").strip() + ("+" if changed else "")


def machine():
    processors = re.findall(r"^model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    kilobytes = re.search(r"^MemTotal: *(\d+)", pathlib.Path("/proc/meminfo").read_text())[1]
    name = processors[0] if processors else platform.machine()
    return f"{name}, {len(processors)} processors, {int(kilobytes) / 2**20:.0f} GB"


def software(part):
    """What a part is measured with. The lock files name the versions of the libraries."""
    found = [f"Python {platform.python_version()}", count_instructions.compiler()]
    if part in ("libraries", "contention", "quorum", "coordinator"):
        found.append("Node " + said("node", "--version").strip())
    if part in ("libraries", "contention"):
        found += [said("go", "env", "GOVERSION").strip(), said("java", "--version").splitlines()[0]]
    if part == "stores":
        found += [
            f"{name} {re.search(r'[0-9]+([.][0-9]+)+', said(*version()))[0]}"
            for name, (_, _, is_here, version) in stores.STORES.items()
            if is_here()
        ]
    return ", ".join(found)


def run(part, flavours):
    """Measures a part, and replaces its results and its figures on the page."""
    measured, modules = commit(), [MODULE, cargo.floor()]
    flavours = flavours[:1] if part in ON_FIRST_SERVER else flavours
    found = {flavour: PARTS[part](flavour, modules) for flavour in flavours}
    if not any(found.values()):
        raise ValueError(f"{part} measures nothing on {', '.join(flavours)}")
    result = {
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "commit": measured,
        "machine": machine(),
        "system": platform.system() + " " + platform.release(),
        "software": software(part),
        "rounds": {
            "others": OTHER_ROUNDS,
            "rivals": RIVAL_ROUNDS,
            "libraries": RIVAL_ROUNDS,
            "coordinator": 1,
            "contention": 1,
            "memory": 1,
            "instructions": 1,
        }.get(part, ROUNDS),
        "servers": found,
    }
    if SMOKE:
        # The figures mean nothing, but the report must be able to store and show them.
        rendered(json.loads(written({part: result})))
        return
    RESULTS.write_text(written(json.loads(RESULTS.read_text()) | {part: result}))
    render()


def written(results):
    """As JSON, with the rounds of a way on one line."""
    text = json.dumps(results, indent=2)
    return re.sub(r"\[[^][{}]*\]", lambda rounds: " ".join(rounds[0].split()), text) + "\n"


def render(check=False):
    for path, text in rendered(json.loads(RESULTS.read_text())).items():
        if not check:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            sys.exit(f"{path.relative_to(ROOT)} does not show {RESULTS.relative_to(ROOT)}: run benches/run.py --render")
