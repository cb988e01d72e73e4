"""A podman of the test's own, which never pulls an image.

The caller is in new network, mount and PID namespaces, so the networks and containers end with it.
"""

import contextlib
import json
import os
import resource
import subprocess
from pathlib import Path

from testkit import ROOT, wait_until

SOCKET = Path("/run/podman.sock")
SETTINGS = Path("/run/settings")
TIMEOUT_S = 300
# Root may be unable to raise a hard limit, as inside another container.
OPEN_FILES = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65536)
PROCESSES = 4096


def attempt(*command, timeout=TIMEOUT_S):
    return subprocess.run(
        list(map(str, command)),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=timeout,
        check=False,
    )


def run(*command, timeout=TIMEOUT_S):
    done = attempt(*command, timeout=timeout)
    if done.returncode:
        raise RuntimeError(f"{' '.join(done.args)}\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def podman(*arguments):
    return run("podman", *arguments)


def start(folder):
    """Only the images' layers outlast the run, in `folder`."""
    for private in ("/run", "/dev/shm", "/var/lib/containers"):
        Path(private).mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "none", private)
    run("ip", "link", "set", "lo", "up")
    SETTINGS.mkdir()
    (SETTINGS / "config.json").write_text("{}")
    files = {
        "CONTAINERS_STORAGE_CONF": f"""
            [storage]
            driver = "overlay"
            graphroot = "{folder}/store"
            runroot = "/run/store"
        """,
        "CONTAINERS_REGISTRIES_CONF": """
            [[registry]]
            location = "docker.io"
            blocked = true
        """,
        # crun refuses hybrid cgroups.
        "CONTAINERS_CONF": f"""
            [containers]
            log_driver = "k8s-file"
            default_ulimits = ["nofile={OPEN_FILES}:{OPEN_FILES}", "nproc={PROCESSES}:{PROCESSES}"]
            [network]
            network_backend = "netavark"
            network_config_dir = "/run/networks"
            [engine]
            runtime = "runc"
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            pull_policy = "never"
            static_dir = "/run/state"
            tmp_dir = "/run/engine"
            volume_path = "/run/volumes"
        """,
    }
    for variable, text in files.items():
        (SETTINGS / variable).write_text(text)
        os.environ[variable] = str(SETTINGS / variable)
    os.environ.update(DOCKER_CONFIG=str(SETTINGS), DOCKER_HOST=f"unix://{SOCKET}")
    # An interrupted run leaves its containers in the store.
    for container in podman("ps", "--external", "--all", "--quiet").split():
        podman("rm", "--force", container)
    with (folder / "podman.log").open("w") as log:
        subprocess.Popen(
            ["podman", "system", "service", "--time=0", f"unix://{SOCKET}"], stderr=log
        )
    wait_until("podman listens", SOCKET.exists)


def build(*arguments):
    limits = [
        f"--ulimit=nofile={OPEN_FILES}:{OPEN_FILES}",
        f"--ulimit=nproc={PROCESSES}:{PROCESSES}",
    ]
    options = ["--pull=never", "--network=none", "--layers", *limits]
    return run("podman", "build", *options, *arguments, timeout=3600)


@contextlib.contextmanager
def tidy():
    """Shows the containers' logs on a failure, and removes the containers and volumes."""
    try:
        yield
    except Exception:
        for name in podman("ps", "--all", "--format={{.Names}}").split():
            print(f"--- {name}", *logs(name).splitlines()[-20:], sep="\n")
        raise
    finally:
        podman("rm", "--all", "--force", "--volumes", "--time=0")
        podman("volume", "rm", "--all")


def logs(container):
    done = attempt("podman", "logs", container)
    return done.stdout + done.stderr


class Compose:
    """A Compose file, with these settings added to each of its services."""

    def __init__(self, file, **settings):
        self.command = [ROOT / ".tools/docker-compose", "--file", file]
        settings["ulimits"] = {"nofile": OPEN_FILES, "nproc": PROCESSES}
        services = dict.fromkeys(self("config", "--services").split(), settings)
        override = SETTINGS / f"{os.urandom(4).hex()}.json"
        override.write_text(json.dumps({"services": services}))
        self.command += ["--file", override]

    def __call__(self, *arguments):
        return run(*self.command, *arguments)

    def up(self, *arguments):
        """Without systemd, podman schedules no health checks, so --wait would never return."""
        self("up", "--detach", "--no-build", "--pull=never", *arguments)

    def container(self, service):
        return self("ps", "--all", "--quiet", service)

    def is_healthy(self, service):
        return attempt("podman", "healthcheck", "run", self.container(service)).returncode == 0
