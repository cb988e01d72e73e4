"""Rule 4: an error carries its real cause."""

from testkit import TlsServer, wait_until

from .registry import Load, Reach, scenario
from .steps import FOR_EVER_MS, GRACE_S, assert_cause, hold, occupy, warm_driver, within


def first_failure(trial, server, wait_ms, **options):
    """Some clients connect when they are created, others for their first command."""
    driver = trial.unconnected_driver()
    connect = driver.connect(server, **options)
    return connect if "error" in connect.answer() else driver.acquire("k", wait=wait_ms)


@scenario(reach=Reach.PACKAGES, unless="blocks hides-cause")
def connection_refused(trial):
    server = trial.server()
    driver = warm_driver(trial, server)
    server.crash()
    assert_cause(within(3 + GRACE_S, driver.acquire("k", wait=3000)), "refused|connect call failed")
    assert within(GRACE_S, driver.acquire("k", wait=0)).error() == "other"


@scenario(reach=Reach.PACKAGES)
def timeout_carries_the_last_failure(trial):
    """The server refuses each call, and then falls silent. leases.json has the cases of acquire."""
    server = trial.server()
    link = trial.proxy(server)
    driver = trial.driver(link)
    handle = hold(driver, "resumed", ttl=FOR_EVER_MS, handle=True).export().field("handle")
    lock = hold(driver, "released", ttl=FOR_EVER_MS, failover_timeout=3000)
    occupy(server, "forced")
    seen = driver.send("inspect", key="forced")
    assert seen.field("locked")

    server.call("CONFIG", "SET", "min-replicas-to-write", 1)
    sent = link.record()
    requests = {
        b"resumed": driver.resume(handle),
        b"forced": driver.send("force_release", inspected=seen.id),
    }
    if "patient-release" not in driver.traits:
        requests[b"released"] = lock.start_release()
    # go-redis sends a command four times before it shows the package an error.
    wait_until(
        "each is repeated",
        lambda: all(sent.count(key) > 4 or each.done() for key, each in requests.items()),
    )
    link.freeze()
    for request in requests.values():
        assert_cause(request, "NOREPLICAS|good replicas")


@scenario(reach=Reach.PACKAGES, unless="hides-cause", load=Load.URGENT)
def unknown_certificate(trial):
    """A cold JVM has to load its TLS code and finish a handshake within the wait."""
    server, stranger = trial.start(TlsServer), trial.start(TlsServer)
    assert_cause(first_failure(trial, server, 3000, tls_ca=stranger.tls_ca), "certifica|PKIX")


@scenario(reach=Reach.PACKAGES)
def wrong_password(trial):
    server = trial.server()
    server.call("CONFIG", "SET", "requirepass", "right")
    assert_cause(first_failure(trial, server, None, password="wrong"), "password")


@scenario(reach=Reach.PACKAGES)
def missing_right(trial):
    server = trial.server()
    server.call("ACL", "SETUSER", "default", "-lock.acquire")
    assert_cause(trial.driver(server).acquire("k"), "permission")


@scenario(reach=Reach.PACKAGES)
def module_is_not_loaded(trial):
    driver = trial.driver(trial.server(modules=()))
    assert_cause(driver.acquire("k"), "the redis-lock module is not loaded")
    driver.send("disconnect").ok()
    node = trial.server()
    driver.connect(node, kind="quorum", ports=[node.port]).ok()
    assert_cause(driver.acquire("k"), "libredis_quorum.so")


@scenario(reach=Reach.PACKAGES)
def words_in_a_key_do_not_change_the_error_for_a_missing_module(trial):
    """The server's error for an unknown command quotes the key."""
    driver = trial.driver(trial.server(modules=()))
    request = driver.acquire("unknown command 'LOCK.QACQUIRE'")
    assert_cause(request, "the redis-lock module is not loaded")
    assert "libredis_quorum.so" not in request.answer()["text"]
    driver.send("disconnect").ok()
    node = trial.server()
    driver.connect(node, kind="quorum", ports=[node.port]).ok()
    assert_cause(driver.acquire("ERR max number of clients"), "libredis_quorum.so")
