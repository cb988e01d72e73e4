"""Installs each package into an application outside the checkout, which then takes a lock."""

import re
import shutil
import subprocess
import tempfile
import tomllib
from pathlib import Path

from testkit import ROOT, Server, temporary
from versions import run_script

APPLICATIONS = Path(__file__).with_name("applications")
RECIPES = tomllib.loads((APPLICATIONS / "recipes.toml").read_text())

COMMIT = """
git init --quiet --initial-branch main
git add .
git -c user.name=test -c user.email= -c commit.gpgsign=false commit --quiet --message Snapshot
"""


def ways_to_install(package):
    return ["readme", *RECIPES[package].get("from", {})]


def first_block(package, language):
    readme = (ROOT / "clients" / package / "README.md").read_text()
    return re.search(rf"^```{language}\n(.*?)^```", readme, re.DOTALL | re.MULTILINE)[1]


def documented_commands(package):
    """The commands of the package's page, and those that other pages give for use in the clone."""
    command = re.compile(rf"\b(?:cargo|go|mvn|npm|pip) [^`\n]*\bclients/{package}\b[^`\n]*")
    pages = [*ROOT.glob("README*.md"), *ROOT.glob("docs/**/*.md")]
    lines = {line for page in pages for line in command.findall(page.read_text())}
    in_clone = [f'(cd "$CLONE" && {line})' for line in sorted(lines)]
    return "\n".join([*in_clone, first_block(package, "sh")])


def copy_sources(clone):
    """Copies the working tree without what was built in it."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
        if (ROOT / name).is_file():
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, clone / name)


def install(version, way):
    package = version.package
    recipe = RECIPES[package]
    commands = documented_commands(package) if way == "readme" else recipe["from"][way]
    with tempfile.TemporaryDirectory() as folder, temporary(Server) as server:
        clone, application = Path(folder, "redis-lock"), Path(folder, "application")
        environment = version.environment() | {"CLONE": str(clone), "PORT": str(server.port)}
        copy_sources(clone)
        if way == "git":
            run_script(COMMIT, clone, environment)
        shutil.copytree(APPLICATIONS / package, application)
        if package == "java":
            pom = application / "pom.xml"
            pom.write_text(pom.read_text().replace("<!-- README -->", first_block(package, "xml")))
        script = "\n".join([recipe.get("create", ""), commands, recipe["run"]])
        run_script(script, application, environment)
        assert server.info("lock")["lock_grants"] == "1", "the application took no lock"
        assert server.call("DBSIZE") == 0, "the application did not release its lock"
