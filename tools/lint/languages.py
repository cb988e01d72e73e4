"""The checks of each language. Each function yields, for every tool, whether it passed."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from .files import EXEMPT, EXEMPT_FROM_LATER_CHECKS, ROOT

TOOLS = ROOT / ".tools"
SETTINGS = ROOT / "tools/lint"

# Code in a folder of one of these names is a test, and needs no type annotations.
TEST_FOLDERS = {"test", "tests", "conformance"}
# The folders from which Python code imports its packages.
IMPORT_ROOTS = [
    ROOT / "tools",
    ROOT / "benches",
    ROOT / "clients/python",
    ROOT / "clients/conformance",
]


def tool(name: str) -> Path:
    if not (TOOLS / name).exists():
        sys.exit(f"{name} is missing: run scripts/install-deps --lint")
    return TOOLS / name


def passes(*command: str | Path, folder: Path = ROOT, **environment: str) -> bool:
    return subprocess.call(command, cwd=folder, env={**os.environ, **environment}) == 0


def output(*command: str | Path, folder: Path = ROOT) -> tuple[int, list[str]]:
    done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, text=True, check=False)
    return done.returncode, done.stdout.splitlines()


def report(findings: list[str]) -> bool:
    for finding in dict.fromkeys(findings):
        print(finding, flush=True)
    return not findings


def sources(paths: list[Path]) -> list[Path]:
    return [path for path in paths if TEST_FOLDERS.isdisjoint(path.relative_to(ROOT).parts)]


def projects(paths: list[Path], manifest: str) -> list[Path]:
    """The nearest folder with a manifest, for each file that has one."""
    nearest = {
        next((folder for folder in path.parents if (folder / manifest).exists()), None)
        for path in paths
    }
    return sorted(folder for folder in nearest if folder and folder.is_relative_to(ROOT))


def python(paths: list[Path], fix: bool) -> Iterator[bool]:
    ruff: list[str | Path] = [tool("ruff"), "--quiet", "--config", SETTINGS / "ruff.toml"]
    if fix:
        yield passes(*ruff, "check", "--fix-only", *paths)
    yield passes(*ruff, "format", *([] if fix else ["--check"]), *paths)
    yield passes(*ruff, "check", *paths)
    # One run of mypy refuses two modules of the same name, such as two run.py.
    groups: dict[Path, list[Path]] = {}
    for path in sources(paths):
        root = next(filter(path.is_relative_to, IMPORT_ROOTS), path.parent)
        groups.setdefault(root, []).append(path)
    for root, group in groups.items():
        yield passes(
            tool("mypy") / "bin/python",
            *("-m", "mypy", f"--config-file={SETTINGS / 'mypy.ini'}"),
            *group,
            folder=root,
            MYPYPATH=os.pathsep.join(map(str, IMPORT_ROOTS)),
        )


def node(paths: list[Path], fix: bool) -> Iterator[bool]:
    options = ["--error-on-warnings", f"--config-path={SETTINGS}", *(["--write"] if fix else [])]
    yield passes(tool("biome"), "check", *options, *paths)
    for project in projects(sources(paths), "tsconfig.json"):
        if not (project / "node_modules").exists():
            yield passes("npm", "ci", "--silent", "--ignore-scripts", folder=project)
        yield passes(project / "node_modules/.bin/tsc", "--noEmit", folder=project)


def go(paths: list[Path], fix: bool) -> Iterator[bool]:
    status, differences = output("gofmt", "-w" if fix else "-d", *paths)
    yield report(differences) and status == 0
    # Staticcheck takes whole packages, so findings in exempt files are dropped afterwards.
    for project in projects(paths, "go.mod"):
        status, lines = output(tool("staticcheck"), "-f", "json", "./...", folder=project)
        findings = [
            "{location[file]}:{location[line]}: {message} ({code})".format_map(finding)
            for finding in map(json.loads, lines)
            if finding["code"] == "compile" or Path(finding["location"]["file"]) in paths
        ]
        # A failure without findings means that the tool could not run.
        yield report(findings) and (status == 0 or bool(lines))


def java(paths: list[Path], fix: bool) -> Iterator[bool]:
    mode = ["--replace"] if fix else ["--dry-run", "--set-exit-if-changed"]
    yield passes("java", "-jar", tool("google-java-format"), "--aosp", *mode, *paths)


def pmd(paths: list[Path], _fix: bool) -> Iterator[bool]:
    program = ["-cp", f"{tool('pmd')}/*", "net.sourceforge.pmd.cli.PmdCli"]
    options = ["--no-cache", "--no-progress", f"--rulesets={SETTINGS / 'pmd.xml'}"]
    yield passes("java", "-XX:TieredStopAtLevel=1", *program, "check", *options, "--dir", *paths)


def shell(paths: list[Path], _fix: bool) -> Iterator[bool]:
    yield passes("shellcheck", *paths)


def rustfmt(path: Path, fix: bool) -> bool:
    # Given a path instead of its input, rustfmt would also format the file's exempt modules.
    source = path.read_bytes()
    command = ["rustfmt", "--edition", "2024"]
    done = subprocess.run(command, input=source, stdout=subprocess.PIPE, check=False)
    if done.returncode or (done.stdout != source and not fix):
        return report([f"{path} is not formatted"])
    if done.stdout != source:
        path.write_bytes(done.stdout)
    return True


def source_folders(project: Path) -> set[Path]:
    """The folders of a project's targets, with those of its workspace's members."""
    metadata = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    packages = json.loads(subprocess.check_output(metadata, cwd=project))["packages"]
    targets = (target for package in packages for target in package["targets"])
    return {Path(target["src_path"]).parent for target in targets}


def rust(paths: list[Path], fix: bool) -> Iterator[bool]:
    folders = {project: source_folders(project) for project in projects(paths, "Cargo.toml")}
    # `make lint` checks these two as wholes, without exemptions.
    wholes = {*folders.get(ROOT, ()), ROOT / "fuzz"}
    paths = [path for path in paths if wholes.isdisjoint(path.parents)]
    yield from (rustfmt(path, fix) for path in paths)
    built = set().union(*folders.values())
    yield from (clippy_alone(path) for path in paths if built.isdisjoint(path.parents))
    yield from (clippy(project, paths) for project in set(projects(paths, "Cargo.toml")) - {ROOT})


def clippy_alone(path: Path) -> bool:
    """For a program that rustc builds without cargo."""
    options = ["--edition=2024", "--deny=warnings", "--emit=metadata"]
    return passes("clippy-driver", *options, f"--out-dir={ROOT / 'target/lint'}", path)


def clippy(project: Path, paths: list[Path]) -> bool:
    """Clippy takes whole crates, so warnings in exempt files are dropped afterwards."""
    command = ["cargo", "clippy", "--quiet", "--locked", "--all-targets", "--all-features"]
    command += ["--message-format=json", f"--target-dir={ROOT / 'target/clients/rust-package'}"]
    status, lines = output(*command, folder=project)
    messages = [event["message"] for event in map(json.loads, lines) if "message" in event]
    findings = [
        message["rendered"]
        for message in messages
        if message["level"] == "error"
        or any((project / span["file_name"]).resolve() in paths for span in message["spans"])
    ]
    return report(findings) and status == 0


class Check(NamedTuple):
    language: str
    run: Callable[[list[Path], bool], Iterator[bool]]
    exempt: tuple[Path, ...]


CHECKS = {
    "python": Check("python", python, (EXEMPT,)),
    "node": Check("node", node, (EXEMPT,)),
    "go": Check("go", go, (EXEMPT,)),
    "java": Check("java", java, (EXEMPT, EXEMPT_FROM_LATER_CHECKS)),
    "pmd": Check("java", pmd, (EXEMPT_FROM_LATER_CHECKS,)),
    "rust": Check("rust", rust, (EXEMPT, EXEMPT_FROM_LATER_CHECKS)),
    "shell": Check("shell", shell, (EXEMPT_FROM_LATER_CHECKS,)),
}
