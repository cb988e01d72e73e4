"""The ACL rules of docs/operate/operations.md are enough for each client."""

from testkit import Cluster, Sentinel, wait_until
from testkit.access import documented_rules
from testkit.server import fields_of

from .nodes import Quorum
from .registry import Reach, scenario
from .steps import ANY_KEEP, FOR_EVER_MS, hold, pass_on_in_order, queue_up, subscribers


def restrict(servers, on="server"):
    """Leaves the drivers' user an application's rules. The runner goes on as an administrator."""
    rules = documented_rules("application", on)
    for server in servers:
        server.call("ACL", "SETUSER", "admin", "on", "nopass", "~*", "&*", "+@all")
        server.call("AUTH", "admin", "any")
        server.call("ACL", "SETUSER", "default", "reset", "on", "nopass", *rules)


def assert_nothing_denied(servers):
    """Clients hide some refusals, and fall back to slower ways."""
    entries = [fields_of(entry) for server in servers for entry in server.call("ACL", "LOG")]
    assert not entries, f"denied: {sorted({entry['object'] for entry in entries})}"


def use_a_lock(driver, home, servers):
    lock = hold(driver, "order:1")
    waiters = queue_up(home, driver, "order:1", 2, keep=FOR_EVER_MS)
    wait_until("the package subscribes", lambda: any(map(subscribers, servers)))
    lock.extend(60_000).ok()
    assert driver.send("inspect", key="order:1").field("waiters") == 2
    assert lock.release()
    pass_on_in_order(waiters)
    driver.send("close").ok()
    assert_nothing_denied(servers)


@scenario(reach=Reach.PACKAGES)
def documented_acl_on_one_server(trial):
    server = trial.server(*ANY_KEEP)
    restrict([server])
    server.call("ACL", "SETUSER", "default", "+incrby")
    driver = trial.driver(server)
    assert hold(driver, "order:2").guard("INCRBY", ["order:2:sold"], "5").field("reply") == 5
    use_a_lock(driver, server, [server])


@scenario(needs="cluster")
def documented_acl_in_a_cluster(trial):
    cluster = trial.start(Cluster, *ANY_KEEP)
    restrict(cluster.nodes)
    driver = trial.driver(cluster)
    assert hold(driver, "order:1").release()
    cluster.move("order:1")
    use_a_lock(driver, cluster.owner_of("order:1"), cluster.nodes)


@scenario(needs="sentinel", reach=Reach.PACKAGES)
def documented_acl_with_sentinel(trial):
    sentinel = trial.start(Sentinel, *ANY_KEEP)
    primary = sentinel.primary
    # The replica and the Sentinel must not share the restricted user.
    sentinel.call("SENTINEL", "SET", "main", "down-after-milliseconds", FOR_EVER_MS)
    sentinel.replica.stop()
    primary.call("ACL", "SETUSER", "sentinel", "on", "nopass", "&*", "+@all")
    sentinel.call("SENTINEL", "SET", "main", "auth-user", "sentinel", "auth-pass", "any")
    primary.call("CLIENT", "KILL", "USER", "default")
    restrict([primary])
    restrict([sentinel], on="Sentinel")
    use_a_lock(trial.driver(sentinel), primary, [primary])


@scenario(reach=Reach.PACKAGES)
def documented_acl_with_a_quorum(trial):
    quorum = Quorum(trial)
    restrict(quorum.coordinators, on="coordinator")
    driver = trial.driver(quorum)
    lock = hold(driver, "order:1")
    waiter = driver.acquire("order:1")
    lock.extend(40_000).ok()
    assert driver.send("inspect", key="order:1").field("locked")
    assert lock.release()
    pass_on_in_order([waiter])
    assert_nothing_denied(quorum.coordinators)
