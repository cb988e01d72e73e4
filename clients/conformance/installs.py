"""Installs each package as its README says, in a project beside a clone of this repository."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from testkit import ROOT

JAVA_PROJECT = """\
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>example</artifactId>
  <version>1</version>
  <properties><maven.compiler.release>17</maven.compiler.release></properties>
  <dependencies>{}</dependencies>
  <build><plugins><plugin>
    <artifactId>maven-compiler-plugin</artifactId>
    <version>3.16.0</version>
  </plugin></plugins></build>
</project>
"""

# What makes a project that uses the package, and what shows that it finds it.
PROJECTS = {
    "python": ("python3 -m venv . && . bin/activate", "python -c 'from redis_lock_client import Lock'"),
    "node": (
        "npm init --yes >/dev/null",
        """node --input-type module --eval 'import { acquire } from "redis-lock-client"'""",
    ),
    "go": (
        r"""go mod init example && printf 'package main\n\nimport _ "redislock"\n\nfunc main() {}\n' >main.go""",
        "go run .",
    ),
    "java": (
        "mkdir -p src/main/java && echo 'class Example { io.github.redislock.RedisLock lock; }' "
        ">src/main/java/Example.java",
        "mvn --quiet --batch-mode compile",
    ),
    "rust": (
        "cargo init --quiet --name example && echo 'pub use redis_lock_client::Lock;' >src/lib.rs",
        "cargo check --quiet --lib",
    ),
}


def blocks(text, language):
    return "\n".join(re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE))


def other_pages(name):
    """What the front pages and the guides say instead, for somebody who is in the clone."""
    command = re.compile(rf"\b(?:cargo|go|mvn|npm|pip) [^`\n]*\bclients/{name}\b[^`\n]*")
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    lines = {line for page in pages for line in command.findall(page.read_text())}
    return "\n".join(f"(cd ../redis-lock && {line})" for line in sorted(lines))


def ways_to_install(_package):
    return ["readme"]


def install(version, _way):
    name = version.package
    readme = (ROOT / "clients" / name / "README.md").read_text()
    create, check = PROJECTS[name]
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder, "project")
        project.mkdir()
        # What was built in the clone is left out.
        shutil.copytree(
            ROOT / "clients" / name,
            Path(folder, "redis-lock/clients", name),
            ignore=shutil.ignore_patterns("dist", "node_modules", "target"),
        )
        if name == "java":
            (project / "pom.xml").write_text(JAVA_PROJECT.format(blocks(readme, "xml")))
        done = subprocess.run(
            ["bash", "-euxc", "\n".join((create, other_pages(name), blocks(readme, "sh"), check))],
            cwd=project,
            env={**os.environ, "CARGO_TARGET_DIR": str(ROOT / "target/clients/rust-package")},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
    assert not done.returncode, done.stdout
