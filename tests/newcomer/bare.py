"""A minimal Debian with an ordinary user, who has sudo, make, Rust and Python.

The caller is in new mount and PID namespaces, so the mounts and the processes end with it.
"""

import shutil
import subprocess
from pathlib import Path

SUITE = "trixie"
USER = "newcomer"
CHECKOUT = f"/home/{USER}/My projects/redis-lock (1)"
# Cargo's `build.build-dir`. From there, no test can find a module by its own path.
BUILD_DIR = f"/home/{USER}/.cache/cargo builds"
PATH = "/opt/rust/bin:/opt/python/bin:/usr/local/bin:/usr/bin:/bin"
# Downloads need this machine's host names and certificate authorities.
SHARED_FILES = ("/etc/hosts", "/usr/local/share/ca-certificates")


def run(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


class Machine:
    def __init__(self, root, source, toolchain):
        self.root = root
        self.checkout = root / CHECKOUT[1:]
        self._install()
        (root / "opt/rust").mkdir()
        run("mount", "--bind", "-o", "ro", toolchain, root / "opt/rust")
        run("mount", "-t", "proc", "none", root / "proc")
        run("mount", "-t", "devpts", "-o", "ptmxmode=666", "none", root / "dev/pts")
        self.checkout.mkdir(parents=True)
        run("tar", "-xf", source, "-C", self.checkout)
        run("chroot", root, "/bin/chown", "-R", f"{USER}:", f"/home/{USER}")

    def _install(self):
        shutil.rmtree(self.root, ignore_errors=True)
        # The mirror of this machine, if it is a Debian.
        mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
        options = ["--variant=minbase", "--include=sudo,make"]
        run("debootstrap", *options, SUITE, self.root, *mirrors[:1])
        # Debian's Python is too old.
        python = ["--prefix", self.root / "opt/python", "--relocate-prefix", "/opt/python"]
        channel = ["--override-channels", "--channel", "conda-forge"]
        run(
            "micromamba",
            "create",
            "--yes",
            "--always-copy",
            *channel,
            *python,
            "python=3.15",
            "pip",
        )
        shared = [path for path in SHARED_FILES if Path(path).exists()]
        run("cp", "--recursive", "--dereference", "--parents", *shared, self.root)
        run("chroot", self.root, "/usr/sbin/useradd", "--create-home", "--shell=/bin/bash", USER)
        (self.root / "etc/sudoers.d" / USER).write_text(f"{USER} ALL=(ALL) NOPASSWD: ALL\n")
        # The user answers yes when apt asks.
        (self.root / "etc/apt/apt.conf.d/90yes").write_text('APT::Get::Assume-Yes "true";\n')

    def start(self, line):
        """Types a line into the user's shell, in the checkout."""
        print(f"$ {line}", flush=True)
        enter = ["chroot", f"--userspec={USER}:{USER}", self.root, "/usr/bin/env", "-i"]
        variables = [f"HOME=/home/{USER}", f"USER={USER}", f"PATH={PATH}"]
        variables.append(f"CARGO_BUILD_BUILD_DIR={BUILD_DIR}")
        # conda-forge's Python would trust only its own certificate authorities.
        variables.append("PIP_CERT=/etc/ssl/certs/ca-certificates.crt")
        return subprocess.Popen(
            [*enter, f"--chdir={CHECKOUT}", *variables, "bash", "-c", line],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        )

    def shell(self, line):
        return finish(self.start(line))


def finish(process):
    """Shows and returns the output of a command that must succeed."""
    lines = []
    for line in process.stdout:
        print(line, end="", flush=True)
        lines.append(line)
    assert process.wait() == 0, f"failed: {process.args[-1]}"
    return "".join(lines).strip()
