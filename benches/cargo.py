"""Builds and runs the benchmarks that are written in Rust."""

import functools
import json
import os
import subprocess
from pathlib import Path

from scale import sized
from testkit import MODULE, ROOT, flavours


@functools.cache
def artifact(name: str) -> Path:
    """Builds a benchmark and returns its file. A smoke run shares the debug build of the tests."""
    options = sized(["--release", "--bench", name], ["--workspace", "--lib", "--bench=*"])
    command = ["cargo", "build", "--locked", "--message-format=json-render-diagnostics", *options]
    for message in map(json.loads, subprocess.check_output(command, cwd=ROOT).splitlines()):
        target = message.get("target", {})
        if target.get("name") == name and target["kind"] == ["bench"]:
            return Path(message["filenames"][0])
    raise LookupError(f"cargo built no benchmark named {name}")


def bench(name: str, servers: list[str]) -> None:
    """Runs a benchmark on each server."""
    program = artifact(name)
    environment = {**os.environ, "REDIS_LOCK_MODULE": str(MODULE)}
    for server in servers:
        environment["REDIS_LOCK_SERVER"] = str(flavours.program(server))
        subprocess.run([program], check=True, cwd=ROOT, env=environment)


def program() -> Path:
    """Builds redis-lock. It mostly waits for servers, so the debug build of the tests will do."""
    command = ["cargo", "build", "--locked", "--workspace", "--lib", "--bins", "--tests"]
    subprocess.run(command, check=True, cwd=ROOT)
    target = subprocess.check_output([ROOT / "scripts/target-dir"], text=True).rstrip("\n")
    return Path(target, "debug/redis-lock")
