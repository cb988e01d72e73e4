"""Which failures the gate repeats, and how it records those that then pass.

Nothing is repeated unless REDIS_LOCK_FLAKY names a folder for the records. `.ci/run` sets it for
the gate, counts the records, and shows them in its summary.
"""

import contextlib
import os
import re
import tempfile
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from .process import Process

# crates/testkit/src/set_up.rs prints the same line.
SET_UP_FAILED = "the test's set-up failed"
# A server's crash can hang a package's test command, whose output then may not show the crash.
HUNG = "the command was ended because it hung"

# More failures in one run are no chance, and repeating them one by one could take hours.
MOST_REPEATS = 10

SIGNS_OF_A_CRASH = (
    r"BUG REPORT START|the server ended with .* during the test",
    # A panic that the module has caught.
    r"a bug, the command is given up|ERR internal error",
    r"SIG(SEGV|ABRT|BUS|ILL)\b|Segmentation fault|exit status (-(4|6|7|11)|13[2459])\b",
    r"unix_wait_status\((4|6|7|11|13[2459])\)",
    r"the driver ended",
    HUNG,
    # A Rust panic in shipped code. Those of tests and of the test kit are ordinary failures.
    r"panicked at (cli/|clients/rust/|crates/(?!testkit)[\w-]+/)?src/",
    # Go, Python, Java and Node.js.
    r"DATA RACE|^panic: |^fatal error: ",
    r"Fatal Python error",
    r"A fatal error has been detected|The forked VM terminated",
    r"^FATAL ERROR: ",
)
CRASH = re.compile("|".join(SIGNS_OF_A_CRASH), re.MULTILINE)
REPORT_LINES = 40


@dataclass(frozen=True)
class Failure:
    name: str
    output: str
    # Runs the test again, and returns whether it passed.
    repeat: Callable[[], bool]
    # Whether the failure could mean a second holder, a missed loss or lost data.
    concerns_safety: bool = False


def reason_not_to_repeat(failure: Failure, count: int) -> str | None:
    if crash := CRASH.search(failure.output):
        return f"its output shows a crash or a data race ({crash[0].strip()})"
    if failure.concerns_safety:
        return "a rare failure of this test can be a second holder or lost data"
    if count > MOST_REPEATS:
        return f"{count} tests failed"
    return None


def repeat_once(failures: list[Failure]) -> list[Failure]:
    """Repeats what the rules allow, one test at a time. Returns the failures that remain."""
    folder = os.environ.get("REDIS_LOCK_FLAKY")
    if not folder:
        return failures
    remaining = []
    for failure in failures:
        if reason := reason_not_to_repeat(failure, len(failures)):
            print(f"not repeated: {failure.name}, because {reason}", flush=True)
            remaining.append(failure)
            continue
        print(f"repeating {failure.name}", flush=True)
        if failure.repeat():
            record(failure, Path(folder))
        else:
            remaining.append(failure)
    return remaining


def record(failure: Failure, folder: Path) -> None:
    """Writes a file whose first line is the test's name, and whose rest is the first failure."""
    folder.mkdir(parents=True, exist_ok=True)
    handle, path = tempfile.mkstemp(suffix=".log", prefix="", dir=folder)
    with open(handle, "w", errors="replace") as file:
        print(failure.name, failure.output, sep="\n", file=file)
    # The partitions run under sudo, and the summary does not.
    os.chmod(path, 0o644)
    print(f"FLAKY  {failure.name}", flush=True)


def crash_reports(home: Path) -> list[str]:
    """The servers under `home` that a signal ended, and the start of each crash report there."""
    reports = [
        f"the server ended with signal {-process.returncode} during the test"
        for process in Process.started_under(home)
        if process.has_died()
    ]
    for path in filter(Path.is_file, home.rglob("*log")):
        log = path.read_text(errors="replace")
        if crash := CRASH.search(log):
            report = log[log.rfind("\n", 0, crash.start()) + 1 :]
            reports.append("\n".join(report.splitlines()[:REPORT_LINES]))
    return reports


@contextlib.contextmanager
def setting_up(home: Path) -> Iterator[None]:
    """Marks an error as a failure of the set-up, which starts new servers under `home`."""
    try:
        yield
    except Exception as error:
        for note in (*crash_reports(home), SET_UP_FAILED):
            error.add_note(note)
        raise


@dataclass(frozen=True)
class Raised:
    """An error in a form that can leave its process."""

    output: str
    in_set_up: bool

    @classmethod
    def of(cls, error: Exception) -> Raised:
        in_set_up = SET_UP_FAILED in getattr(error, "__notes__", [])
        return cls("".join(traceback.format_exception(error)), in_set_up)
