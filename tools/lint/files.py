"""Which files are checked, and which are exempt."""

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# A file is exempt from the checks that are newer than it, so each list belongs to some checks.
EXEMPT = ROOT / "tools/lint/exempt.txt"
EXEMPT_FROM_LATER_CHECKS = ROOT / "tools/lint/exempt-later.txt"

SUFFIXES = {
    "python": (".py", ".pyi"),
    "node": (".ts", ".mts", ".cts", ".js", ".mjs", ".cjs"),
    "go": (".go",),
    "java": (".java",),
    "rust": (".rs",),
    "shell": (".sh", ".bash"),
}
INTERPRETERS = {"python": rb"#!.*python", "shell": rb"#!.*\b(ba)?sh\b"}


def git(*arguments: str | Path) -> list[str]:
    """The NUL-separated fields of a command's output."""
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).split("\0")[:-1]


def language_of(path: Path) -> str | None:
    if not path.suffix:
        text = path.read_bytes()
        return next((name for name, line in INTERPRETERS.items() if re.match(line, text)), None)
    return next((name for name, suffixes in SUFFIXES.items() if path.suffix in suffixes), None)


def exemptions(listing: Path) -> dict[str, str]:
    """Maps each listed path to where git has seen it move since the list last changed."""
    places = {line: line for line in listing.read_text().splitlines() if not line.startswith("#")}
    [since] = git("log", "-1", "-z", "--format=%H", "--", listing) or ["HEAD"]
    renames = ("-z", "--name-status", "--find-renames", "--diff-filter=R")
    fields = git("log", "--reverse", "--format=", *renames, f"{since}..")
    fields += git("diff", *renames, "HEAD")
    for old, new in zip(fields[1::3], fields[2::3], strict=True):
        places = {listed: new if place == old else place for listed, place in places.items()}
    return places


def checked(under: Path, listings: tuple[Path, ...]) -> list[Path]:
    """The files that are on none of the lists, including those that git does not track yet."""
    names = set(git("ls-files", "-z", "--cached", "--others", "--exclude-standard"))
    for listing in listings:
        names -= set(exemptions(listing).values())
    paths = (ROOT / name for name in sorted(names))
    return [path for path in paths if path.is_file() and path.is_relative_to(under)]


def check_exemptions(listing: Path, fix: bool) -> bool:
    """The list must record moves, because a shallow clone cannot see them."""
    places = {old: new for old, new in exemptions(listing).items() if (ROOT / new).exists()}
    if fix:
        header = [line for line in listing.read_text().splitlines() if line.startswith("#")]
        listing.write_text("\n".join([*header, *sorted(places.values())]) + "\n")
        return True
    moved = [old for old, new in places.items() if old != new]
    for old in moved:
        print(f"{old} has moved to {places[old]}: run scripts/lint --fix exempt")
    return not moved
