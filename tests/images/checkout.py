"""A copy of the project, in which the pages' `docker build` commands run."""

import shutil

import bases
import engine
from engine import podman, run

from testkit import ROOT


class Checkout:
    def __init__(self, folder, commit=None):
        """Copies the commit, or else the working tree. The files keep their times, for cargo."""
        self.folder, self.root = folder, folder / "checkout"
        self.docker = self.root / "packaging/docker"
        # Cargo goes by file times, so it would take one commit's output for another's.
        self.output = folder / (f"cargo-{commit.replace('/', '-')}" if commit else "cargo")
        shutil.rmtree(self.root, ignore_errors=True)
        self.root.mkdir()
        if commit:
            run("git", "-C", ROOT, "archive", f"--output={folder}/checkout.tar", commit)
            run("tar", "-xf", folder / "checkout.tar", "-C", self.root)
            return
        listing = run("git", "-C", ROOT, "ls-files", "-z", "-co", "--exclude-standard")
        for name in listing.split("\0"):
            if (ROOT / name).is_file():
                (self.root / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(ROOT / name, self.root / name)

    def build(self, line):
        """Runs a `docker build` command that has a --tag."""
        program, verb, *arguments, context = line.split()
        assert (program, verb, context) == ("docker", "build", "."), line
        file, tag = (arguments.index(option) + 1 for option in ("--file", "--tag"))
        arguments[file] = self.root / arguments[file]
        engine.build(*bases.mounts(self.folder, self.output), *arguments, self.root)
        # Compose looks for Docker's name of a local image.
        podman("tag", f"localhost/{arguments[tag]}", f"docker.io/library/{arguments[tag]}")
