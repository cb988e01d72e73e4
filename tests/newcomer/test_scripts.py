"""The checks and advice of `make run` and `make test`, on systems whose programs are mocks."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
REAL_PROGRAMS = "awk bash cut dirname env head ln make mktemp rm sed sleep sort tr uname"
RECORD = 'echo "${0##*/} $*" >>"$HOME/calls"'
PYTHON = f'[ "$1" = -c ] || exec "{sys.executable}" "$@"'
# A Debian that has everything. The build fails, so that no test goes beyond it.
DEBIAN = {
    **dict.fromkeys(["apt-cache", "kill", "openssl", "ps", "script", "tmux"], ":"),
    **dict.fromkeys(["apt-get", "micromamba", "update-rc.d"], RECORD),
    "cargo": f"{RECORD}; exit 1",
    "cc": "echo /",
    "id": "echo 1000",
    "python3": PYTHON,
    "redis-cli": "echo redis-cli 7.0.15",
    "redis-server": "echo Redis server v=7.0.15 bits=64",
    "rustc": "echo rustc 1.999.0",
    "sudo": 'exec "$@"',
}
OLD_REDIS = {
    "redis-cli": "echo redis-cli 6.0.16",
    "redis-server": "echo Redis server v=6.0.16 bits=64",
}
NO_REDIS = {"redis-cli": None, "redis-server": None}
FEDORA = {
    **NO_REDIS,
    "apt-cache": None,
    "apt-get": None,
    "dnf": RECORD,
    "valkey-cli": "echo valkey-cli 8.1.1",
    "valkey-server": "echo Valkey server v=8.1.1 bits=64",
}


class Scripts(unittest.TestCase):
    def start(self, command, changes):
        """Runs a command on DEBIAN with other mocks. None removes a program."""
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.home / "calls").touch()
        (self.home / "tmp").mkdir()
        for name in REAL_PROGRAMS.split():
            (self.home / name).symlink_to(shutil.which(name))
        for name, script in (DEBIAN | changes).items():
            if script:
                (self.home / name).write_text(f"#!/bin/bash\n{script}\n")
                (self.home / name).chmod(0o755)
        variables = dict.fromkeys(["HOME", "PATH", "LIBCLANG_PATH", "SSL_CERT_FILE"], self.home)
        variables |= {"TMPDIR": self.home / "tmp", "REDIS_LOCK_SERVERS": self.home / "servers"}
        return subprocess.Popen(
            ["bash", "-c", command],
            cwd=ROOT,
            env={name: str(path) for name, path in variables.items()},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def calls(self):
        return (self.home / "calls").read_text()

    def assert_refuses(self, command, changes, *phrases):
        process = self.start(command, changes)
        output, _ = process.communicate(timeout=60)
        self.assertNotEqual(process.returncode, 0, output)
        self.assertEqual(self.calls(), "", output)
        for phrase in phrases:
            self.assertEqual(output.count(phrase), 1, output)

    def assert_only_builds(self, command, changes):
        output, _ = self.start(command, changes).communicate(timeout=60)
        self.assertRegex(self.calls(), r"\Acargo build .*\n\Z", output)

    def test_a_supported_server_is_enough(self):
        for system in ({}, FEDORA):
            self.assert_only_builds("make run", system)
            self.assert_only_builds("make test", system)

    def test_everything_that_is_too_old_is_named_at_once(self):
        old = OLD_REDIS | {"rustc": "echo rustc 1.99.0", "python3": "echo Python 3.14.8"}
        phrases = ["1.99.0", "rustup update", "6.0.16", "conda-forge redis-server"]
        self.assert_refuses("make run", old, *phrases)
        self.assert_refuses("make test", old, *phrases, "3.14.8", "conda-forge python=3.15")

    def test_a_server_that_is_too_old_is_not_installed(self):
        system = NO_REDIS | {"apt-cache": "echo '  Candidate: 5:6.0.16-1ubuntu1'"}
        self.assert_refuses("make run", system, "apt offers 6.0.16")
        self.assert_refuses("make test", system, "apt offers 6.0.16")

    def test_a_node_that_is_too_old_is_not_installed(self):
        command = "scripts/install-deps --node"
        self.assert_refuses(command, {"node": "echo v20.19.2"}, "v20.19.2", "nodejs=26")
        offer = {"apt-cache": "echo '  Candidate: 20.19.2+dfsg-1'"}
        self.assert_refuses(command, offer, "apt offers 20.19.2")

    def test_a_jdk_or_maven_that_is_too_old_or_missing_is_refused(self):
        command = "scripts/install-deps --java"
        old = {"javac": "echo javac 21.0.9", "mvn": "echo Apache Maven 3.9.16"}
        self.assert_refuses(command, old, "21.0.9", "openjdk=25", "3.9.16", "Maven 3.10")
        self.assert_refuses(command, {}, "JDK 25 or later (found none)", "Maven 3.10")

    def test_a_named_server_counts_instead_of_the_systems(self):
        old, new = OLD_REDIS["redis-server"], DEBIAN["redis-server"]
        for command in ("REDIS_SERVER=$HOME/other make run", "make test ON=$HOME/other"):
            self.assert_only_builds(command, {"redis-server": old, "other": new})
            self.assert_refuses(command, {"other": old}, "6.0.16")

    def test_programs_that_a_target_does_not_use_may_be_old(self):
        self.assert_only_builds("make cli", OLD_REDIS)
        self.assert_only_builds("make run", {"python3": "echo Python 3.14.8"})

    def test_fedora_gets_its_own_package_names(self):
        self.assert_refuses("make test", FEDORA | {"kill": None}, "dnf install procps-ng \n")

    def test_a_closed_terminal_leaves_nothing_behind(self):
        # Under nohup, the script would inherit an ignored SIGHUP. `exec` resets a handled one.
        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, lambda *_: None))
        apt = "[[ $* != *install* ]] || { echo installing; exec sleep 60; }"
        process = self.start("make test", {"tmux": None, "apt-get": apt})
        self.assertIn("installing\n", process.stdout)
        self.assertTrue(os.listdir(self.home / "tmp"))
        os.killpg(process.pid, signal.SIGHUP)
        process.communicate(timeout=30)
        self.assertEqual(os.listdir(self.home / "tmp"), [])


if __name__ == "__main__":
    unittest.main()
