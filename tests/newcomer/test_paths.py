"""Make and the scripts find their files in odd folders, and whatever the user's shell exports."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ODD_NAMES = ["a b", 'a"b', "a'b", "a\\b", "a`b", "锁"]
MANIFEST = '[package]\nname = "empty"\nedition = "2021"\n[lib]\npath = "lib.rs"\n[workspace]\n'


class Paths(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()

    def checkout(self, name="plain"):
        """The real Makefile and scripts, around an empty crate."""
        folder = self.home / name
        for part in ("scripts", "tools/make"):
            shutil.copytree(ROOT / part, folder / part)
        shutil.copy(ROOT / "Makefile", folder)
        (folder / "Cargo.toml").write_text(MANIFEST)
        return folder

    def assert_finds(self, target, checkout, *arguments, **variables):
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("MAKE", "CARGO_TARGET", "CARGO_BUILD"))
        }
        result = subprocess.run(
            ["make", "-s", "-f", "Makefile", "-f", "-", "show", *arguments],
            input="show: ; $(info $(RELEASE_MODULE))",
            cwd=checkout,
            env=inherited | {"CARGO_HOME": str(self.home / "cargo")} | variables,
            capture_output=True,
            check=False,
            text=True,
            timeout=60,
        )
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(Path(result.stdout).parent, target / "release", result.stderr)

    def test_make_finds_the_module_in_a_checkout_with_an_odd_name(self):
        for checkout in map(self.checkout, ODD_NAMES):
            self.assert_finds(checkout / "target", checkout)

    def test_make_follows_a_target_folder_in_its_arguments_or_environment(self):
        checkout = self.checkout()
        for variable in ("CARGO_TARGET_DIR", "CARGO_BUILD_TARGET_DIR"):
            for folder in [*ODD_NAMES, str(self.home / "elsewhere")]:
                self.assert_finds(checkout / folder, checkout, f"{variable}={folder}")
                self.assert_finds(checkout / folder, checkout, **{variable: folder})

    def test_make_ignores_cdpath(self):
        checkout, other = self.checkout(), self.checkout("other")
        for cdpath in (".", str(other)):
            self.assert_finds(checkout / "target", checkout, CDPATH=cdpath)

    def test_every_script_unsets_cdpath_before_its_first_cd(self):
        """With CDPATH, `cd` prints the new folder, and can choose one in another project."""
        files = subprocess.check_output(["git", "grep", "-lw", "cd"], cwd=ROOT, text=True)
        scripts = [name for name in files.splitlines() if os.access(ROOT / name, os.X_OK)]
        # The image's entry point changes only to an absolute path, which CDPATH does not affect.
        scripts.remove("packaging/docker/entrypoint")
        for name in scripts:
            before = re.split(r"\bcd\b", (ROOT / name).read_text())[0]
            self.assertIn("\nunset CDPATH\n", before, name)


if __name__ == "__main__":
    unittest.main()
