"""Runs an empty PostgreSQL on loopback.

usage: python3 tests/clients/postgres.py [COMMAND...]

The command gets the JDBC URL in SPRING_DATASOURCE_URL. Without a command, this prints the URL and
keeps the server until its input ends.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
from testkit import free_port


def programs() -> Path:
    """Debian keeps the server's programs off the PATH."""
    initdb = shutil.which("initdb") or max(
        Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None
    )
    if not initdb:
        sys.exit("PostgreSQL is not installed: run scripts/install-deps --java")
    return Path(initdb).resolve().parent


@contextmanager
def postgres() -> Iterator[str]:
    # PostgreSQL does not run as root.
    user = "postgres" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:

        def run(program: str, *arguments: str) -> None:
            command = [str(programs() / program), "--pgdata", "data", *arguments]
            subprocess.run(command, cwd=folder, user=user, stdout=subprocess.DEVNULL, check=True)

        if user:
            shutil.chown(folder, user)
        run("initdb", "--auth", "trust", "--username", "shop", "--no-sync")
        port = free_port()
        options = f"-h 127.0.0.1 -p {port} -k {folder} -F"
        run("pg_ctl", "start", "--log", "log", "--options", options)
        try:
            yield f"jdbc:postgresql://127.0.0.1:{port}/postgres?user=shop"
        finally:
            run("pg_ctl", "stop", "--mode", "immediate")


def main() -> None:
    with postgres() as url:
        if command := sys.argv[1:]:
            environment = {**os.environ, "SPRING_DATASOURCE_URL": url}
            sys.exit(subprocess.run(command, env=environment, check=False).returncode)
        print(url, flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
