"""Makes stand-ins for the official images, from Debian's and conda-forge's packages."""

import re
import shutil
import tempfile
from pathlib import Path

import engine
from engine import podman, run

from testkit import flavours

RUST = Path(run("rustc", "--print", "sysroot").strip())
# Our images' bases have other versions, which conda-forge lacks.
SERVERS = {"redis": "redis-8.8.0", "valkey": "valkey-9.1.0"}
# Users' own images, for the target `addon`.
USERS_IMAGES = {"redis": "redis:8.8", "valkey": "valkey/valkey:9.1", "alpine": "redis:8.8-alpine"}


def fetch_debian(archive):
    """The only step that needs the network. Further packages wait in apt's cache."""
    with tempfile.TemporaryDirectory(dir=archive.parent) as folder:
        root = Path(folder, "root")
        # The mirror of this machine, if it is a Debian.
        mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
        options = ["--variant=minbase", "--include=libssl3"]
        run("debootstrap", *options, "bookworm", root, *mirrors[:1], timeout=1800)
        download = "apt-get install --yes --no-install-recommends --download-only"
        packages = "gcc libc6-dev libclang-dev python3 tini busybox-static"
        for command in ("apt-get clean", "apt-get update", f"{download} {packages}"):
            run("chroot", root, *command.split(), timeout=1800)
        (root / "etc/apt/apt.conf.d/90offline").write_text('Acquire::Retries "0";\n')
        run("tar", "-C", root, "-cf", Path(folder, "debian.tar"), ".")
        Path(folder, "debian.tar").rename(archive)


def make(debian, dockerfile):
    """Gives the stand-ins the names that the Dockerfile asks for."""
    named = re.findall(r"^FROM (\S+:\S+) AS (\w+)", dockerfile.read_text(), re.M)
    tags = {stage.replace("build", "rust"): tag for tag, stage in named}
    version = run(RUST / "bin/rustc", "--version").split()[1]
    assert tags["rust"].startswith(f"rust:{version.rpartition('.')[0]}-"), (tags["rust"], version)
    if engine.attempt("podman", "image", "exists", "localhost/debian").returncode:
        podman("import", debian, "localhost/debian")
    with tempfile.TemporaryDirectory() as folder:
        context = shutil.copytree(Path(__file__).with_name("bases"), Path(folder, "bases"))
        for product, flavour in SERVERS.items():
            programs = flavours.program(flavour).resolve().parent
            (context / product).mkdir()
            for name in (f"{product}-server", f"{product}-cli"):
                shutil.copy2(programs / name, context / product)
        for target in ("rust", *USERS_IMAGES):
            names = filter(None, (tags.get(target), USERS_IMAGES.get(target)))
            options = [f"--tag=docker.io/{name}" for name in names]
            engine.build(f"--target={target}", *options, context)


def mounts(folder, output):
    """What the stand-in for Rust's image needs. Cargo's output stays for the next build."""
    output.mkdir(exist_ok=True)
    return [
        f"--volume={RUST}:/opt/rust:ro",
        f"--volume={folder}/crates:/opt/crates:ro",
        f"--volume={output}:/source/target",
    ]
