"""What users do with the images. Each case gets a checkout whose two images are built."""

import json
import os
import re
import stat
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import bases
import engine
from checkout import Checkout
from engine import Compose, podman, run

from testkit import ROOT, Client, ReplyError, guide, info, wait_until

PAGE = "deployment.md"
IMAGES = {"redis": "redis-lock", "valkey": "valkey-lock"}
# As in the release workflow.
ADDON_ARGUMENTS = [
    *("--loadmodule", "/usr/lib/redis/modules/libredis_lock.so"),
    *("--appendonly", "yes", "--appendfsync", "always"),
]
PASSWORDS = {
    "REDISCLI_AUTH": "first",
    "REDIS_LOCK_APPLICATION_PASSWORD": "second",
    "REDIS_LOCK_COORDINATOR_PASSWORD": "third",
}


def connect(port=6379, login=None):
    """Waits until the server has loaded its data."""
    connected = []

    def is_ready():
        try:
            client = Client(port)
            if login:
                client.call(f"AUTH {login}")
            client.call("PING")
        except OSError:
            return False
        except ReplyError as error:
            if str(error).startswith("LOADING"):
                return False
            raise
        connected.append(client)
        return True

    wait_until(f"the server at {port} answers", is_ready, interval=0.1)
    return connected[0]


def refusal(client, command):
    """The code of the error with which the server must answer."""
    try:
        reply = client.call(command)
    except ReplyError as error:
        return str(error).split()[0]
    raise AssertionError(f"{command}: {reply!r}")


def setting(client, name):
    return client.call(f"CONFIG GET {name}")[1].decode()


def modules(client):
    return {fields[1].decode() for fields in client.call("MODULE LIST")}


def configuration_of(product):
    return f"/usr/local/etc/{product}/{product}.conf"


def start(image, *arguments, options=()):
    """Starts a container on the case's volume."""
    shared = ["--publish=127.0.0.1:6379:6379", "--volume=data:/data"]
    return podman("run", "--detach", *shared, *options, image, *arguments)


def stop(container):
    podman("stop", "--time=60", container)
    assert podman("wait", container) == "0"
    podman("rm", container)


def file_with(text, mode=0o644):
    path = engine.SETTINGS / os.urandom(4).hex()
    path.write_text(text)
    path.chmod(mode)
    return path


def build_addon(checkout, base):
    line = guide.block(PAGE, "--target addon").replace("\\\n", "")
    checkout.build(re.sub(r"BASE=\S+", f"BASE={base}", line))


def kill(compose, *services):
    for service in services:
        container = compose.container(service)
        podman("kill", container)
        podman("wait", container)


def one_server(checkout):
    compose = Compose(checkout.docker / "compose.yaml")
    compose.up()
    assert connect().call("LOCK.ACQUIRE order alice 900000") > 0
    assert compose.is_healthy("locks")
    podman("exec", "--user=redis", compose.container("locks"), "redis-lock", "doctor")
    for event in (
        partial(compose, "restart"),
        partial(kill, compose, "locks"),
        partial(compose, "down"),
    ):
        before = info(connect(), "server")["run_id"]
        event()
        compose.up()
        client = connect()
        assert info(client, "server")["run_id"] != before
        assert client.call("LOCK.ACQUIRE order bob 1000") is None
        assert client.call("LOCK.ACQUIRE other bob 1000") > 0
        client.call("LOCK.RELEASE other bob")

    compose = Compose(checkout.docker / "compose.yaml", command="--requirepass secret")
    compose.up()
    assert connect(login="secret").call("LOCK.RELEASE order alice") == 1
    assert refusal(Client(6379), "LOCK.ACQUIRE order bob 1000") == "NOAUTH"
    assert compose.is_healthy("locks")


def quorum(checkout):
    os.environ.update(PASSWORDS)
    try:
        # podman, unlike Docker, would mount a writable /tmp, which this one replaces.
        compose = Compose(
            checkout.docker / "quorum.yaml",
            read_only=True,
            volumes=[f"{engine.SETTINGS}:/tmp:ro"],
            command="--lock.quorum-max-ttl 600000 --quorum.node-timeout 1000",
        )
        survives_a_lost_node(compose)
    finally:
        for name in PASSWORDS:
            del os.environ[name]


def survives_a_lost_node(compose):
    ports = {"node1": 6381, "node2": 6382, "node3": 6383}

    def application(service):
        return connect(ports[service], "application second")

    def wait_for_votes(service, count):
        client = application(service)

        def has_them():
            reply = client.call("LOCK.QINFO order")
            return reply[reply.index(b"voting") + 1] == count

        wait_until(f"{service} has {count} votes", has_them, interval=0.2)

    compose.up()
    for service, port in ports.items():
        operator = connect(port, "first")
        assert not compose.is_healthy(service)
        operator.call("LOCK.QUIET END")
    for service in ports:
        wait_for_votes(service, 3)
        assert compose.is_healthy(service)
    assert application("node1").call("LOCK.QACQUIRE order alice 600000")

    kill(compose, "node1")
    assert application("node2").call("LOCK.QACQUIRE order bob 1000") is None
    assert application("node2").call("LOCK.QACQUIRE other bob 60000")

    compose("rm", "--force", "node1")
    compose.up("--no-recreate")
    wait_for_votes("node1", 3)
    assert compose.is_healthy("node1")
    assert application("node1").call("LOCK.QACQUIRE order bob 1000") is None


def new_server(product, checkout):
    image = IMAGES[product]
    run("env", "DOCKER=podman", ROOT / "scripts/test-image", image)
    hardened = ["--read-only", "--read-only-tmpfs=false", "--user=999:999", "--cap-drop=all"]
    container = start(image, "--save", "3600 1", options=hardened)
    client = connect()
    assert modules(client) - {"lua", "vectorset"} == {"lock"}
    client.call("SET data 1")
    podman("exec", container, "redis-lock-top", "--once")
    stop(container)

    # The snapshot is now the newer file, with the same data.
    for options in (hardened, hardened[:2]):
        container = start(image, "--save", "3600 1", options=options)
        assert connect().call("GET data") == b"1"
        first = podman("exec", container, "cat", "/proc/1/comm")
        assert first == {"redis": "redis-server", "valkey": "tini"}[product]
        stop(container)

    container = start(image, "--appendonly", "no")
    client = connect()
    assert setting(client, "lock.max-ttl") == "60000"
    client.call("SET data 2")
    client.call("CONFIG REWRITE")
    podman("restart", container)
    assert connect().call("GET data") == b"2"
    stop(container)
    container = start(image)
    assert connect().call("SET data 3 GET") == b"2"
    stop(container)
    container = start(image, "--appendonly", "no")
    assert podman("wait", container) == "64"
    assert "Add --appendonly yes" in engine.logs(container)


def folder_for_data(owner: int, *files: str) -> str:
    """The option that mounts a new folder of the host. A file system's root has lost+found."""
    folder = engine.SETTINGS / os.urandom(4).hex()
    folder.mkdir(mode=0o755)
    for name in files:
        (folder / name).mkdir()
    os.chown(folder, owner, owner)
    return f"--volume={folder}:/data"


def start_on(folder: str, image: str, *arguments: str, options: Sequence[str] = ()) -> str:
    published = "--publish=127.0.0.1:6379:6379"
    return str(podman("run", "--detach", published, folder, *options, image, *arguments))


def hardened_server(_checkout: Checkout) -> None:
    """A server gets save points only if the user that it ends up as can write to the folder."""
    changes_user = ["--cap-drop=all", "--cap-add=setuid,setgid"]
    for folder, options, can_save in (
        (folder_for_data(999), ["--cap-drop=all"], False),
        (folder_for_data(999), changes_user, True),
        (folder_for_data(0), ["--cap-drop=all"], True),
        (folder_for_data(0), changes_user, False),
        (folder_for_data(0), [], True),
        (folder_for_data(0, "lost+found"), [], False),
    ):
        container = start_on(folder, "redis-lock", "--appendonly", "no", options=options)
        client = connect()
        assert bool(setting(client, "save")) == can_save, (folder, options)
        assert ("saves nothing" in engine.logs(container)) != can_save
        client.call("LOCK.QUIET END")
        assert client.call("LOCK.ACQUIRE order alice 1000") > 0
        stop(container)


def record_and_owners(product: str, _checkout: Checkout) -> None:
    """The record that root writes keeps no server from its folder."""
    for folder, options in (
        (folder_for_data(0), []),
        (folder_for_data(999, "lost+found"), []),
        (folder_for_data(999), ["--cap-drop=all", "--cap-add=setuid,setgid,dac_override"]),
    ):
        for arguments, before, after in (
            (["--save", "3600 1"], None, "1"),
            (["--appendonly", "no"], b"1", "2"),
            ([], b"2", "3"),
        ):
            container = start_on(folder, IMAGES[product], *arguments, options=options)
            assert connect().call(f"SET data {after} GET") == before
            assert "cannot" not in engine.logs(container)
            stop(container)


def folders_of_root(_checkout: Checkout) -> None:
    """The record's folder keeps neither Redis' stock entry point nor chown from handing over."""
    folder = folder_for_data(0)
    for before, after in ((None, "1"), (b"1", "2")):
        container = start_on(folder, "redis-lock", "--appenddirname", "aof")
        assert connect().call(f"SET data {after} GET") == before
        stop(container)

    folder = folder_for_data(0, "lost+found")
    failed = start_on(folder, "redis-lock")
    assert podman("wait", failed) == "1"
    # The container keeps its published port until it is removed.
    podman("rm", failed)
    os.chown(folder.removeprefix("--volume=").removesuffix(":/data"), 999, 999)
    container = start_on(folder, "redis-lock")
    assert connect().call("LOCK.ACQUIRE order alice 1000") > 0
    stop(container)


def new_folder_that_root_cannot_list(_checkout: Checkout) -> None:
    """Valkey's stock entry point would exit at the record's folder."""
    options = ["--cap-drop=all", "--cap-add=setuid,setgid"]
    container = start_on(folder_for_data(999), "valkey-lock", options=options)
    assert connect().call("LOCK.ACQUIRE order alice 1000") > 0
    stop(container)


def shared_volume(product: str, _checkout: Checkout) -> None:
    first = start(IMAGES[product])
    assert connect().call("LOCK.ACQUIRE order alice 900000") > 0
    second = podman("run", "--detach", "--volume=data:/data", IMAGES[product])
    wait_until("the refusal", lambda: "Stop it first" in engine.logs(second), interval=0.5)
    assert podman("wait", second) == "64"
    podman("kill", first)
    podman("wait", first)
    podman("rm", first)
    start(IMAGES[product])
    assert connect().call("LOCK.ACQUIRE order bob 1000") is None


def command_with_a_shell(checkout):
    (words,) = re.findall(r"`(exec /usr/share/[^`]*)`", guide.text(PAGE))
    start("redis-lock", "sh", "-c", words, options=["--env=PASSWORD=secret"])
    client = connect(login="secret")
    assert setting(client, "appendfsync") == "always"
    assert client.call("LOCK.ACQUIRE order alice 1000") > 0


def released_volume(product, checkout):
    """The entry point and configuration of 0.1.6 write the volume, in today's image."""

    def released(name, mode):
        return file_with((ROOT / "tests/images/0.1.6" / name).read_text(), mode)

    files = [
        f"--volume={released('entrypoint', 0o755)}:/usr/share/redis-lock/entrypoint",
        f"--volume={released('lock.conf', 0o644)}:{configuration_of(product)}",
    ]
    container = start(IMAGES[product], options=files)
    client = connect()
    for command in ("SET data 1", "LOCK.ACQUIRE order alice 900000", "SAVE"):
        client.call(command)
    stop(container)
    # With the second options, root can neither signal the server nor list the append-only file.
    # Valkey's stock entry point exits if it cannot list a folder, so it gets that right.
    capabilities = "setuid,setgid" + ",dac_override" * (product == "valkey")
    for options in ([], ["--cap-drop=all", f"--cap-add={capabilities}"]):
        container = start(IMAGES[product], options=options)
        client = connect()
        assert client.call("GET data") == b"1"
        assert client.call("LOCK.ACQUIRE order bob 1000") is None
        stop(container)


def existing_service(product, checkout):
    """Follows the page for a service whose settings are all on its command line."""
    base, file = bases.USERS_IMAGES[product], checkout.docker / "addon.yaml"
    lines = guide.block(PAGE, "image: redis-with-lock").partition("command: ")[2]
    assert f"command: {lines}" in file.read_text()
    command = " ".join(lines.split()).replace("redis-server", f"{product}-server")
    Compose(file, image=base, command=command.partition(" --loadmodule")[0]).up()
    client = connect()
    client.call("SET data 1")
    own_modules, version = modules(client), info(client, "server")[f"{product}_version"]
    assert product != "redis" or "bundled" in own_modules
    client.call("SAVE")

    build_addon(checkout, base)
    run("env", "DOCKER=podman", ROOT / "scripts/test-image", "redis-with-lock", *ADDON_ARGUMENTS)
    before, after = json.loads(podman("image", "inspect", base, "redis-with-lock"))
    for name in ("Entrypoint", "Cmd", "User", "Env", "WorkingDir", "Volumes"):
        assert after["Config"].get(name) == before["Config"].get(name), name
    compose = Compose(file, command=command)
    compose.up()
    client = connect()
    assert client.call("GET data") == b"1"
    assert modules(client) == own_modules | {"lock"}
    assert info(client, "server")[f"{product}_version"] == version
    assert (setting(client, "save"), setting(client, "appendonly")) == ("60 1", "no")
    podman("exec", f"--user={product}", compose.container("redis"), "redis-lock", "list")

    client.call("LOCK.QUIET END")
    assert client.call("LOCK.ACQUIRE order alice 60000") > 0
    volume = podman("volume", "inspect", "--format={{.Mountpoint}}", "shop_data")
    journal = Path(volume, "redis-lock-6379.journal")
    wait_until(
        "the journal has the lock", lambda: journal.exists() and b"alice" in journal.read_bytes()
    )
    kill(compose, "redis")
    compose.up()
    assert connect().call("LOCK.RENEW order alice 60000") == 1
    lease_ends = connect().call("PEXPIRETIME order")

    # The page's TTL limit must also cover a lock that the journal lacks.
    kill(compose, "redis")
    journal.unlink()
    compose.up()
    client = connect()
    assert client.call("GET data") == b"1"
    assert client.call("EXISTS order") == 0, "the kill was meant to lose the lock"
    assert refusal(client, "LOCK.ACQUIRE order bob 1000") == "QUIET"
    quiet_ms, now_s = int(info(client, "lock")["lock_quiet_ms"]), int(client.call("TIME")[0])
    assert (now_s + 1) * 1000 + quiet_ms >= lease_ends


def existing_configuration_file(checkout):
    build_addon(checkout, bases.USERS_IMAGES["valkey"])
    folder = Path("/run/own")
    folder.mkdir()
    (folder / "valkey.conf").write_text("appendonly yes\nrequirepass secret\n")
    run("chown", "-R", "999", folder)
    start_from = partial(start, options=[f"--volume={folder}:/etc/own"])
    container = start_from(bases.USERS_IMAGES["valkey"], "/etc/own/valkey.conf")
    connect(login="secret").call("SET data 1")
    stop(container)
    with (folder / "valkey.conf").open("a") as file:
        file.write(guide.block(PAGE, "# redis.conf"))
    for _ in range(2):
        container = start_from("redis-with-lock", "/etc/own/valkey.conf")
        client = connect(login="secret")
        assert client.call("GET data") == b"1"
        assert setting(client, "lock.max-ttl") == "60000"
        client.call("CONFIG REWRITE")
        stop(container)


def alpine(checkout):
    try:
        build_addon(checkout, bases.USERS_IMAGES["alpine"])
    except RuntimeError as error:
        # The build also prints the step's own text, which begins with RUN.
        assert re.search("^redis-lock does not run .* without -alpine", str(error), re.M), error
    else:
        raise AssertionError("the build succeeded")


def foreign_checkout(checkout):
    """Git on Windows keeps LF. An older clone there has CRLF, and modes vary with the umask."""
    names = ["docker/Dockerfile", "docker/entrypoint", "docker/lock.conf", "quorum.conf"]
    on_windows = ["git", "-C", ROOT, "-c", "core.autocrlf=true", "checkout-index"]
    run(*on_windows, "--prefix=/run/windows/", *(f"packaging/{name}" for name in names))
    for name in names:
        assert b"\r" not in Path("/run/windows/packaging", name).read_bytes(), name
        path = checkout.root / "packaging" / name
        path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))
        path.chmod(stat.S_IRUSR | stat.S_IWUSR)
    checkout.build("docker build --file packaging/docker/Dockerfile --target redis --tag foreign .")
    variables = {**PASSWORDS, "REDIS_LOCK_NODES": "127.0.0.1:6379"}
    as_node = [f"--env={name}={value}" for name, value in variables.items()]
    for options, login in (([], None), (as_node, "first")):
        container = start("foreign", options=["--user=999", *options])
        assert "lock" in modules(connect(login=login))
        stop(container)


CASES = {
    "compose.yaml: restart, kill, recreation and a password": one_server,
    "quorum.yaml: a read-only root, and a lost container": quorum,
    "a new Redis": partial(new_server, "redis"),
    "a new Valkey": partial(new_server, "valkey"),
    "a hardened Redis without the append-only file": hardened_server,
    "Redis on folders of the host": partial(record_and_owners, "redis"),
    "Valkey on folders of the host": partial(record_and_owners, "valkey"),
    "Redis on folders of root": folders_of_root,
    "a hardened Valkey on a new folder": new_folder_that_root_cannot_list,
    "two containers of Redis on one volume": partial(shared_volume, "redis"),
    "two containers of Valkey on one volume": partial(shared_volume, "valkey"),
    "a command with a shell": command_with_a_shell,
    "a Redis volume of 0.1.6": partial(released_volume, "redis"),
    "a Valkey volume of 0.1.6": partial(released_volume, "valkey"),
    "an existing Redis": partial(existing_service, "redis"),
    "an existing Valkey": partial(existing_service, "valkey"),
    "an existing configuration file": existing_configuration_file,
    "an Alpine base": alpine,
    # This one changes the checkout, so it comes last.
    "a checkout with other line endings and modes": foreign_checkout,
}
