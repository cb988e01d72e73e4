"""Hosts that boot a Debian under systemd, on a network of their own.

The caller is in new network and mount namespaces, so the bridge and the mounts end with it.
"""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from debian import run

from testkit import wait_until

BRIDGE = "hosts"
CGROUPS = Path("/sys/fs/cgroup")
# The guide's examples have the primary at 10.0.0.2.
ADDRESSES = {"one.test": "10.0.0.2", "two.test": "10.0.0.3", "three.test": "10.0.0.4"}
TIMEOUT_S = 300


def prepare():
    run("ip", "link", "add", BRIDGE, "up", "type", "bridge")
    # For the tests' own writes.
    run("ip", "address", "add", "10.0.0.1/24", "dev", BRIDGE)
    # The hosts get the unified hierarchy, even if this machine still has the older ones.
    if not (CGROUPS / "cgroup.procs").exists():
        run("mount", "-t", "cgroup2", "none", CGROUPS)


class Host:
    """Changes go to an overlay, so that `debian` stays as it is."""

    def __init__(self, name, debian, cleanup):
        self.name, self.address = name, ADDRESSES[name]
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="redis-lock-")))
        self.root, upper, work = (folder / part for part in ("root", "upper", "work"))
        for part in (self.root, upper, work):
            part.mkdir()
        layers = f"lowerdir={debian},upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "-o", layers, "none", self.root)
        cleanup.callback(run, "umount", self.root)
        names = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{names}")
        (self.root / "etc/hostname").write_text(name)
        (self.root / "etc/machine-id").write_text(os.urandom(16).hex() + "\n")
        self._console, self._cleanup = folder / "console", cleanup
        self._boot()

    def reboot(self):
        """systemd stops all services in order. With --keep-unit, nspawn then exits."""
        # The signal for `systemctl reboot`, whose own shell would be killed.
        os.kill(self.pid, signal.SIGRTMIN + 5)
        self.nspawn.wait(TIMEOUT_S)
        self._boot()

    def _boot(self):
        console, cleanup = self._console, self._cleanup
        # The name of the interface has room for 12 characters of this.
        machine = os.urandom(4).hex()
        # Each systemd manages all that is below its cgroup, so they cannot share one.
        cgroup = CGROUPS / f"redis-lock-{os.getpid()}-{machine}"
        cgroup.mkdir()
        cleanup.callback(run, "find", cgroup, "-depth", "-type", "d", "-delete")
        command = ["systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--resolv-conf=off"]
        command += [f"--directory={self.root}", f"--machine={machine}", "--link-journal=no"]
        with console.open("w") as log:
            self.nspawn = subprocess.Popen(
                [*command, f"--network-bridge={BRIDGE}"],
                preexec_fn=lambda: (cgroup / "cgroup.procs").write_text("0"),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        cleanup.callback(self._power_off)

        def has_booted():
            assert self.nspawn.poll() is None, console.read_text()
            return any(
                Path(f"/proc/{pid}/root/run/systemd/private").exists() for pid in self._init()
            )

        wait_until("systemd runs", has_booted, interval=0.2)
        (self.pid,) = self._init()
        network = ["nsenter", f"--target={self.pid}", "--net", "ip"]
        run(*network, "address", "add", f"{self.address}/24", "dev", "host0")
        run(*network, "link", "set", "host0", "up")
        self.shell("sudo systemctl is-system-running --wait || true")

    def _init(self):
        pid = self.nspawn.pid
        return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))

    def _power_off(self):
        """All processes of the host end with its first."""
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for pid in self._init():
                os.kill(pid, signal.SIGKILL)
        self.nspawn.wait(TIMEOUT_S)

    def command(self, script):
        """The command line for a script in the account `admin`. It stops at any error."""
        enter = ["nsenter", f"--target={self.pid}", "--all", "--", "env", "-i", "/sbin/runuser"]
        return [*enter, "-u", "admin", "--", "bash", "-lec", f"cd\n{script}"]

    def shell(self, script, typed=""):
        done = subprocess.run(
            self.command(script),
            input=typed,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        if done.returncode:
            raise RuntimeError(f"on {self.name}:\n{script}\n{done.stdout}{done.stderr}")
        return done.stdout.strip()

    def write(self, name, content, mode=0o644):
        """Puts a file into the account's home."""
        home = self.root / "home/admin"
        (home / name).parent.mkdir(exist_ok=True)
        (home / name).write_bytes(content)
        (home / name).chmod(mode)
        os.chown(home / name, home.stat().st_uid, home.stat().st_gid)

    def unit(self, name, setting):
        return self.shell(f"systemctl show --value --property {setting} {name}")

    def logs(self):
        return self.shell("sudo sh -c 'journalctl -n 40; tail -n 20 /var/log/redis/*' || true")


@contextlib.contextmanager
def hosts(debian, count):
    """Boots so many hosts, which show their logs on a failure."""
    with contextlib.ExitStack() as cleanup:
        booted = [Host(name, debian, cleanup) for name in list(ADDRESSES)[:count]]
        try:
            yield booted
        except Exception:
            for host in booted:
                print(f"--- {host.name}", host.logs(), sep="\n")
            raise
