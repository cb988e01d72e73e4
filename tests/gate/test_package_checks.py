"""scripts/test-package accepts a sound tarball, and refuses each kind of broken one."""

import os
import shutil
import subprocess
import tarfile
import tempfile
import unittest
from pathlib import Path

from testkit import ROOT, TIMEOUT_S, flavours
from testkit.paths import MODULE

MACOS = "aarch64-apple-darwin"
MUSL = "x86_64-unknown-linux-musl"
BINARIES = ("libredis_lock.dylib", "libredis_quorum.dylib", "redis-lock")


class Tarball(unittest.TestCase):
    """The binaries are this machine's, under the names for macOS. `rustc` reports that system."""

    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.tree = self.home / "tree"
        shutil.copytree(ROOT / "packaging/scripts", self.tree / "scripts")
        shutil.copytree(ROOT / "packaging/completions", self.tree / "completions")
        for name in BINARIES:
            shutil.copy(MODULE.with_name(name.replace(".dylib", ".so")), self.tree / name)
        (self.tree / "redis-lock-top").symlink_to("redis-lock")
        for name in ("LICENSE", "redis.conf.example"):
            shutil.copy(ROOT / name, self.tree)
        for name in ("before-stop.conf", "quorum.conf", "redis-lock.1"):
            shutil.copy(ROOT / "packaging" / name, self.tree)
        (self.tree / "README.md").write_text("[The licence](./LICENSE)\n")
        (self.tree / "licenses").mkdir()
        (self.tree / "licenses/third-party.txt").write_text("notices")
        self.mock("rustc", f"echo host: {MACOS}")
        # macOS has no such program.
        self.mock("timeout", "exit 127")
        (self.home / "dist").mkdir()

    def mock(self, name, script):
        (self.home / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.home / name).chmod(0o755)

    def check(self, target=MACOS, **variables):
        if target:
            path = self.home / f"dist/redis-lock-1.2.3-{target}.tar.gz"
            with tarfile.open(path, "w:gz", compresslevel=0) as archive:
                archive.add(self.tree, "redis-lock")
        variables["PATH"] = f"{self.home}:{os.environ['PATH']}"
        variables["REDIS_SERVER"] = str(flavours.program(flavours.DEFAULT))
        return subprocess.run(
            [ROOT / "scripts/test-package", self.home / "dist"],
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )

    def assert_refused(self, phrase, target=MACOS, **variables):
        result = self.check(target, **variables)
        self.assertEqual(result.returncode, 1, result.stdout)
        self.assertIn(phrase, result.stdout)

    def test_sound_tarball_passes(self):
        result = self.check()
        self.assertEqual(result.returncode, 0, result.stdout)
        self.assertIn("the command takes a lock", result.stdout)

    def test_text_as_the_lock_module_is_refused(self):
        (self.tree / "libredis_lock.dylib").write_text("text")
        self.assert_refused("the server does not start with the modules")

    def test_text_as_the_quorum_module_is_refused(self):
        (self.tree / "libredis_quorum.dylib").write_text("text")
        self.assert_refused("the server does not start with the modules")

    def test_command_that_takes_no_lock_is_refused(self):
        (self.tree / "redis-lock").write_text("#!/bin/sh\n")
        self.assert_refused("redis-lock-top shows no lock")

    def test_text_as_a_module_for_another_system_is_refused(self):
        for name in ("libredis_lock.so", "libredis_quorum.so"):
            (self.tree / name).write_text("text")
        self.assert_refused("libredis_lock.so is no binary for X86-64", MUSL)

    def test_missing_module_is_refused(self):
        (self.tree / "libredis_quorum.dylib").unlink()
        self.assert_refused("lacks libredis_quorum.dylib")

    def test_missing_notices_are_refused(self):
        (self.tree / "licenses/third-party.txt").unlink()
        self.assert_refused("lacks licenses/third-party.txt")

    def test_script_without_its_shared_part_is_refused(self):
        (self.tree / "scripts/common.bash").unlink()
        self.assert_refused("scripts/change-cluster does not run")

    def test_link_to_a_missing_page_is_refused(self):
        (self.tree / "README.md").write_text("[Gone](pages/gone#heading)\n")
        self.assert_refused("README.md links to pages/gone\n")

    def test_folder_without_a_tarball_is_refused(self):
        self.assert_refused("has no tarball", target=None)

    def test_early_exit_with_status_0_becomes_a_failure(self):
        startup = self.home / "startup.bash"
        startup.write_text("tar() { echo stopped; exit 0; }\n")
        self.assert_refused("stopped", BASH_ENV=str(startup))
