"""The libraries of each language, and how to build and start the program that runs them."""

import dataclasses
import functools
import os
import shutil
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from scale import sized
from testkit import ROOT

SOURCES = ROOT / "benches/clients"
HOME = ROOT / "target/libraries"
PYTHON = HOME / "python/bin/python"
CLASS_PATH = f"{HOME}/java:{HOME}/java/*:{ROOT}/clients/java/target/classes"
# The workspace has built many of the same crates in this folder.
RUST_PROGRAMS = ROOT / "target" / sized("release", "debug")
QUICK_JIT = "-XX:TieredStopAtLevel=1"

# The name of our package in every language.
OURS = "redis-lock"
# The package over a quorum, with a `ttl` of 6 s.
QUORUM = "quorum"
# The package's two commands through the same Redis client, and nothing else.
BARE = "bare-commands"


def run(*command: object, **variables: str) -> None:
    subprocess.run(list(map(str, command)), check=True, env={**variables, **os.environ})


def build_python() -> None:
    run("python3", "-m", "venv", "--without-pip", HOME / "python")
    pip = ("python3", "-m", "pip", "--python", PYTHON, "--quiet", "--disable-pip-version-check")
    run(*pip, "install", "--require-hashes", "--requirement", SOURCES / "python/requirements.txt")


def build_node() -> None:
    shutil.copytree(SOURCES / "node", HOME / "node", dirs_exist_ok=True)
    package = ROOT / "clients/node"
    for folder in (HOME / "node", package):
        run("npm", "ci", "--silent", "--no-audit", "--ignore-scripts", "--prefix", folder)
    run("npm", "run", "build", "--silent", "--prefix", package)
    (HOME / "node/node_modules/redis-lock-client").symlink_to(package)


def build_go() -> None:
    run("go", "build", "-C", SOURCES / "go", "-o", HOME / "go", ".")


def build_java() -> None:
    # Jars of other versions must not stay on the class path.
    folder = HOME / "java"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(SOURCES / "java", folder)
    maven = functools.partial(run, "mvn", "--quiet", "--batch-mode", "--file", MAVEN_OPTS=QUICK_JIT)
    maven(ROOT / "clients/java/pom.xml", "compile")
    maven(folder / "pom.xml", "dependency:copy-dependencies", f"-DoutputDirectory={folder}")
    run("javac", f"-J{QUICK_JIT}", "-cp", CLASS_PATH, folder / "Locks.java")


def build_rust() -> None:
    profile = sized(["--release"], ["--config", "profile.dev.debug=false"])
    paths = ["--manifest-path", SOURCES / "rust/Cargo.toml", "--target-dir", ROOT / "target"]
    run("cargo", "build", "--quiet", "--locked", *profile, *paths)


@functools.cache
def built(build: Callable[[], None]) -> None:
    """Runs a build once, or not at all under `run.py --no-build`."""
    if "REDIS_LOCK_NO_BUILD" not in os.environ:
        build()


@dataclasses.dataclass(frozen=True)
class Language:
    build: Callable[[], None]
    command: list[object]
    # Prints the version of the runtime.
    version: list[str]
    # For how long each library runs at full speed before it is measured.
    warm_up_s: float = 0.2
    # Options of the runtime when many processes share the machine.
    crowded: tuple[str, ...] = ()


LANGUAGES = {
    "Python": Language(
        build_python,
        [PYTHON, SOURCES / "python/locks.py"],
        ["python3", "--version"],
    ),
    "Node.js": Language(
        build_node,
        ["node", HOME / "node/node.mjs"],
        ["node", "--version"],
        warm_up_s=2,
    ),
    "Java": Language(
        build_java,
        # The JVM logs its warnings to the standard output, which carries the results.
        ["java", "-Xlog:disable", "-Dslf4j.internal.verbosity=ERROR", "-cp", CLASS_PATH, "Locks"],
        ["java", "--version"],
        warm_up_s=8,
        # The optimising compilers of ten JVMs would keep a small machine busy for minutes.
        crowded=(QUICK_JIT, "-XX:+UseSerialGC"),
    ),
    "Go": Language(build_go, [HOME / "go"], ["go", "version", str(HOME / "go")]),
    "Rust": Language(build_rust, [RUST_PROGRAMS / "redis-lock-bench-rust"], ["rustc", "--version"]),
}


@dataclasses.dataclass(frozen=True)
class Setup:
    """Our package on one Redis client, and the libraries that it is compared with."""

    language: str
    rivals: list[str]
    # Follows OURS, QUORUM and BARE in the names that a worker knows.
    suffix: str = ""


# Redisson is a Redis client of its own, so it is a rival on both.
REDISSON = ["Redisson", "Redisson fair"]
SETUPS = {
    "Python": Setup("Python", ["redis-py", "python-redis-lock"]),
    "Python asyncio": Setup("Python", ["redis-py (asyncio)"], " (asyncio)"),
    "Node.js": Setup("Node.js", ["redlock", "redis-semaphore"]),
    "Java Lettuce": Setup("Java", [*REDISSON, "Spring Integration"]),
    "Java Jedis": Setup("Java", [*REDISSON, "Spring Integration (Jedis)"], " (Jedis)"),
    "Go": Setup("Go", ["redsync", "bsm/redislock", "rueidislock"]),
    "Rust": Setup("Rust", ["rslock"]),
}


def on_each_client(name: str, language: str) -> list[str]:
    """The names of OURS, QUORUM or BARE in a language."""
    return [name + setup.suffix for setup in SETUPS.values() if setup.language == language]


def libraries(language: str) -> list[str]:
    """Our package on each client, and its rivals."""
    rivals = (name for own in SETUPS.values() if own.language == language for name in own.rivals)
    return [*on_each_client(OURS, language), *dict.fromkeys(rivals)]


def build_side_by_side(languages: list[str]) -> list[str]:
    """Returns the languages that failed. The benchmark that needs one repeats and reports that."""
    with ThreadPoolExecutor() as pool:
        builds = {name: pool.submit(built, LANGUAGES[name].build) for name in languages}
    return [name for name, build in builds.items() if build.exception()]
