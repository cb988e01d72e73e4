"""Starts the benchmarks that use the conformance drivers."""

import os
import subprocess
import sys

from testkit import ROOT


def run(module: str, argument: object) -> None:
    """Each gets its own process, because the conformance runner's module names can shadow ours."""
    path = os.pathsep.join(str(ROOT / name) for name in ("clients/conformance", "tools", "benches"))
    command = [sys.executable, "-P", "-m", f"clients.{module}", str(argument)]
    subprocess.run(command, check=True, env={**os.environ, "PYTHONPATH": path})
