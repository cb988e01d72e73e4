"""The programs of examples/ and tests/interop/, and how each is prepared and run."""

from dataclasses import dataclass

VENV = "target/clients/python"
PYTHON = f"../../{VENV}/bin/python"


@dataclass(frozen=True)
class Client:
    """One program. Its commands run in its folder, which is named from the project's root."""

    name: str
    folder: str
    command: tuple[str, ...]
    # Steps that must succeed before it can run; one that several clients name is done once.
    preparation: tuple[tuple[str, ...], ...] = ()
    # The versions of RESP that the client can speak.
    protocols: tuple[int, ...] = (2, 3)
    # Whether it has a cluster client, for which REDIS_CLUSTER is set.
    has_cluster: bool = True


PYTHON_PACKAGES = (
    ("python3", "-m", "venv", f"../../{VENV}"),
    (PYTHON, "-m", "pip", "install", "--quiet", "--disable-pip-version-check")
    + ("--require-hashes", "--requirement", "../../clients/python/requirements.txt"),
)

WEB_PACKAGES = (*PYTHON_PACKAGES, (*PYTHON_PACKAGES[1], "--requirement", "requirements.txt"))

CARGO_BUILD = ("cargo", "build", "--quiet", "--locked", "--target-dir", "../../target/clients/rust")
RSLOCK = (*CARGO_BUILD, "--manifest-path", "rslock/Cargo.toml")


def fleet(library, driver, *preparation):
    """A library whose locks are tested beside those of the module."""
    return Client(
        f"fleet-{library}",
        "tests/interop",
        (PYTHON, "fleets.py", *driver),
        (*PYTHON_PACKAGES, *preparation),
        protocols=(3,),
        has_cluster=False,
    )


def scenario(name, has_cluster=True):
    """A task that needs a lock, which fails without one."""
    command = (PYTHON, "run.py", name)
    return Client(
        f"scenario-{name}",
        "examples/scenarios",
        command,
        PYTHON_PACKAGES,
        protocols=(3,),
        has_cluster=has_cluster,
    )


def migration(language, command, *preparation, has_cluster=False):
    """The code of docs/reference/migrating.md, before and after, at work together."""
    return Client(
        f"migration-{language}",
        "tests/interop",
        command,
        preparation,
        protocols=(3,),
        has_cluster=has_cluster,
    )


NPM = ("npm", "--silent", "--ignore-scripts", "--prefix")
NPM_REDLOCK = (
    (*NPM, "../../clients/node", "ci"),
    (*NPM, "../../clients/node", "run", "build"),
    (*NPM, "redlock", "ci"),
)

GO_FLEET = "../../target/clients/go-fleet"
GO_BUILD = ("go", "build", "-C", "go", "-o", f"../{GO_FLEET}", ".")

# The runs are too short to repay the optimising compiler.
JAVA = ("java", "-XX:TieredStopAtLevel=1", "-cp", "java/target/classes:java/target/dependency/*")
MAVEN = ("mvn", "--quiet", "--batch-mode", "--file")
JAVA_BUILD = (
    (*MAVEN, "../../clients/java/pom.xml", "install", "-DskipTests"),
    (*MAVEN, "java/pom.xml", "compile", "dependency:copy-dependencies"),
)

HOLDER_BUILD = (
    *("cc", "-Wall", "-Wextra", "-Werror", "-pthread", "-o", "../../target/clients/holder"),
    *("holders/holder.c", "../../examples/hiredis/redis_lock.c", "-lhiredis"),
)

CLIENTS = (
    # First, because it waits longest.
    Client(
        "bad-days",
        "tests/clients",
        ("python3", "bad_days.py"),
        (HOLDER_BUILD,),
        protocols=(2,),
        has_cluster=False,
    ),
    Client("php-lock", "tests/clients", ("php", "php_lock.php"), protocols=(2,)),
    Client("predis", "tests/clients", ("php", "predis.php"), protocols=(2,)),
    Client(
        "ruby-lock", "tests/clients", ("ruby", "ruby_lock.rb"), protocols=(2,), has_cluster=False
    ),
    Client("shell-lock", "tests/clients", ("./shell_lock",), protocols=(2,), has_cluster=False),
    Client("redis-cli", "examples/redis-cli", ("./demo",)),
    Client("redis-rb", "examples/redis-rb", ("ruby", "-W", "demo.rb"), protocols=(2,)),
    Client("phpredis", "examples/phpredis", ("php", "demo.php"), protocols=(2,)),
    Client(
        "hiredis",
        "examples/hiredis",
        ("../../target/clients/hiredis/demo",),
        (("make", "--silent", "OUT=../../target/clients/hiredis"),),
        protocols=(2,),
        has_cluster=False,
    ),
    Client(
        "spring-boot",
        "examples/spring-boot",
        ("python3", "demo.py"),
        (JAVA_BUILD[0], (*MAVEN, "pom.xml", "package")),
        protocols=(3,),
        has_cluster=False,
    ),
    Client(
        "spring-boot-postgres",
        "examples/spring-boot",
        ("python3", "../../tests/clients/postgres.py", "python3", "demo.py"),
        (JAVA_BUILD[0], (*MAVEN, "pom.xml", "package")),
        protocols=(3,),
        has_cluster=False,
    ),
    Client(
        "guide",
        "tests/clients",
        (PYTHON, "guide.py"),
        PYTHON_PACKAGES,
        protocols=(3,),
        has_cluster=False,
    ),
    fleet("redis-py", (PYTHON, "redis_py.py")),
    fleet("redlock", ("node", "redlock/driver.js"), *NPM_REDLOCK),
    fleet("rslock", ("../../target/clients/rust/debug/redis-lock-mixed-fleet",), RSLOCK),
    fleet("redsync", (GO_FLEET, "redsync"), GO_BUILD),
    fleet("bsm-redislock", (GO_FLEET, "redislock"), GO_BUILD),
    fleet("spring", (*JAVA, "Fleet", "spring"), *JAVA_BUILD),
    fleet("redisson", (*JAVA, "Fleet", "plain"), *JAVA_BUILD),
    fleet("redisson-fair", (*JAVA, "Fleet", "fair"), *JAVA_BUILD),
    fleet("redisson-fenced", (*JAVA, "Fleet", "fenced"), *JAVA_BUILD),
    migration("python", (PYTHON, "migration.py"), *PYTHON_PACKAGES),
    migration("node", ("node", "redlock/migration.js"), *NPM_REDLOCK),
    migration("go", (GO_FLEET, "migrate"), GO_BUILD),
    migration("java", (*JAVA, "Migration"), *JAVA_BUILD),
    migration("rollback", (*JAVA, "rollback.RedissonRollback"), *JAVA_BUILD),
    migration("traps", (PYTHON, "migration_traps.py"), *PYTHON_PACKAGES),
    migration("django", (PYTHON, "migration_django.py"), *WEB_PACKAGES),
    migration("by-owner", (PYTHON, "migration_by_owner.py"), *PYTHON_PACKAGES, has_cluster=True),
    Client(
        "fastapi-streams",
        "tests/interop",
        (PYTHON, "fastapi_streams.py"),
        WEB_PACKAGES,
        protocols=(3,),
        has_cluster=False,
    ),
    Client(
        "fastapi-bursts",
        "tests/interop",
        (PYTHON, "fastapi_bursts.py"),
        WEB_PACKAGES,
        protocols=(3,),
        has_cluster=False,
    ),
    scenario("flash_sale"),
    scenario("scheduled_job"),
    scenario("cache_rebuild"),
    scenario("hot_lock"),
    scenario("transfer"),
    scenario("nested_calls"),
    scenario("leader_election", has_cluster=False),
    scenario("server_loss", has_cluster=False),
)
