"""Which files are checked, and which are exempt."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
EXEMPT = ROOT / "tools/lint/exempt.txt"

SUFFIXES = {
    "python": (".py", ".pyi"),
    "node": (".ts", ".mts", ".cts", ".js", ".mjs", ".cjs"),
    "go": (".go",),
    "java": (".java",),
}


def git(*arguments: str | Path) -> list[str]:
    """The NUL-separated fields of a command's output."""
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).split("\0")[:-1]


def language_of(path: Path) -> str | None:
    # `make lint` checks the Rust of the workspace without exemptions.
    if path.suffix == ".rs" and path.is_relative_to(ROOT / "clients"):
        return "rust"
    if not path.suffix:
        first_line = path.read_bytes().partition(b"\n")[0]
        return "python" if first_line.startswith(b"#!") and b"python" in first_line else None
    return next((name for name, suffixes in SUFFIXES.items() if path.suffix in suffixes), None)


def exemptions() -> dict[str, str]:
    """Maps each listed path to where git has seen it move since the list last changed."""
    places = {line: line for line in EXEMPT.read_text().splitlines() if not line.startswith("#")}
    [since] = git("log", "-1", "-z", "--format=%H", "--", EXEMPT) or ["HEAD"]
    renames = ("-z", "--name-status", "--find-renames", "--diff-filter=R")
    fields = git("log", "--reverse", "--format=", *renames, f"{since}..")
    fields += git("diff", *renames, "HEAD")
    for old, new in zip(fields[1::3], fields[2::3], strict=True):
        places = {listed: new if place == old else place for listed, place in places.items()}
    return places


def checked(under: Path) -> list[Path]:
    """The files that are not exempt, including those that git does not track yet."""
    names = set(git("ls-files", "-z", "--cached", "--others", "--exclude-standard"))
    paths = (ROOT / name for name in sorted(names - set(exemptions().values())))
    return [path for path in paths if path.is_file() and path.is_relative_to(under)]


def check_exemptions(fix: bool) -> bool:
    """The list must record moves, because a shallow clone cannot see them."""
    places = {old: new for old, new in exemptions().items() if (ROOT / new).exists()}
    if fix:
        header = [line for line in EXEMPT.read_text().splitlines() if line.startswith("#")]
        EXEMPT.write_text("\n".join([*header, *sorted(places.values())]) + "\n")
        return True
    moved = [old for old, new in places.items() if old != new]
    for old in moved:
        print(f"{old} has moved to {places[old]}: run scripts/lint --fix exempt")
    return not moved
