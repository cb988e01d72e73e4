"""scripts/collect-notices finds the notices of all shipped code, or says which one is missing."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from testkit import ROOT

PAGE = "License: Unicode-3.0"


class Notices(unittest.TestCase):
    """`rustc` reports a mocked sysroot, since not every toolchain has the notices."""

    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.variables = {"PATH": f"{self.home}:{os.environ['PATH']}"}
        real = shutil.which("rustc")
        self.mock("rustc", f'[ "$*" = "--print sysroot" ] || exec "{real}" "$@"\necho {self.home}')
        self.page = self.write("share/doc/rust/COPYRIGHT-library.html", PAGE)

    def write(self, name, text):
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def mock(self, name, script):
        self.write(name, f"#!/bin/sh\n{script}\n").chmod(0o755)

    def mock_crates(self, **files):
        """Makes these the only crates. Each has one file, and the MIT licence."""
        self.variables["CARGO_HOME"] = str(self.home)
        self.mock("cargo", "\n".join(f"echo '{name} v1.0.0|MIT|'" for name in files))
        for name, file in files.items():
            self.write(f"registry/src/index/{name}-1.0.0/{file}", f"the notice of {name}")

    def collect(self, status=0, **variables):
        result = subprocess.run(
            [ROOT / "scripts/collect-notices", self.home / "out"],
            env=os.environ | self.variables | variables,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        self.assertEqual(result.returncode, status, result.stderr)
        return result.stderr

    def notices(self):
        return (self.home / "out/third-party.txt").read_text()

    def test_notices_cover_the_modules_the_cli_and_c_code_but_no_build_tool(self):
        self.collect(CARGO_NET_OFFLINE="true")
        for pattern in (
            "Copyright.*Redis Labs Modules",
            r"\nredis-module-common .*: LICENSE",
            r"\nrustls .*: LICENSE",
            r"\nclap .*: LICENSE",
            r"\nring .*: third_party/fiat/LICENSE",
            "Copyright.*Intel Corporation",
        ):
            self.assertRegex(self.notices(), pattern)
        self.assertNotRegex(self.notices(), r"\n(bindgen|proptest|coordinator) \d")

    def test_standard_library_page_comes_with_the_licences_that_it_names(self):
        self.mock_crates(sound="LICENSE")
        self.write("share/doc/rust/licenses/Unicode-3.0.txt", "a named licence")
        self.write("share/doc/rust/licenses/OFL-1.1.txt", "another licence")
        self.assertEqual(self.collect(REDIS_LOCK_STRICT_NOTICES="1"), "")
        self.assertEqual((self.home / "out/rust-standard-library.html").read_text(), PAGE)
        self.assertIn("a named licence", self.notices())
        self.assertNotIn("another licence", self.notices())

    def test_toolchain_without_notices_is_a_warning_unless_strict(self):
        self.mock_crates(sound="LICENSE")
        self.page.unlink()
        self.assertIn(f"WARNING: {self.page} is missing", self.collect())
        self.assertIn("the notice of sound", self.notices())
        self.assertIn(f"{self.page} is missing", self.collect(1, REDIS_LOCK_STRICT_NOTICES="1"))

    def test_crate_without_a_licence_file_of_its_own_is_an_error(self):
        for file in ("README.md", "license.rs", "bundled/LICENSE"):
            self.mock_crates(bare=file)
            self.assertIn("bare 1.0.0 (MIT) has no licence file", self.collect(1))

    def test_listed_crate_with_another_licence_is_an_error(self):
        self.mock_crates(**{"redis-module": "LICENSE", "redis-module-common": "README.md"})
        self.assertIn("redis-module-common 1.0.0 (MIT) has no licence file", self.collect(1))
