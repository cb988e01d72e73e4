"""The Debian that every host starts from. Only making it needs the network."""

import shutil
import subprocess

SUITE = "bookworm"
PROGRAMS = "systemd-sysv,dbus,sudo,cron,needrestart"
FILES = {
    "etc/sudoers.d/admin": "admin ALL=(ALL) NOPASSWD: ALL\n",
    "etc/apt/apt.conf.d/90yes": 'APT::Get::Assume-Yes "true";\n',
    # As on Ubuntu, and wherever upgrades are unattended.
    "etc/needrestart/conf.d/automatic.conf": "$nrconf{restart} = 'a';\n",
}


def run(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def make(root):
    """The servers are in apt's cache but not installed, so a host can install them offline."""
    unfinished = root.with_name(f"{root.name}.new")
    shutil.rmtree(unfinished, ignore_errors=True)
    unfinished.mkdir(parents=True)
    # The mirror of this machine, if it is a Debian.
    mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    run(
        "debootstrap", "--variant=minbase", f"--include={PROGRAMS}", SUITE, unfinished, *mirrors[:1]
    )
    for name, text in FILES.items():
        (unfinished / name).write_text(text)
    for command in (
        "useradd --create-home --shell /bin/bash admin",
        "apt-get clean",
        "apt-get update",
        "apt-get install --download-only redis-server redis-sentinel",
    ):
        run("chroot", unfinished, *command.split())
    unfinished.rename(root)
