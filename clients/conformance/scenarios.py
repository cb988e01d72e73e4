"""What must hold for every package. docs/clients.md says why.

Each scenario gets a `Trial` of run.py, which starts servers and drivers for it, and ends them.
"""

import random
import socket
import time
from concurrent.futures import FIRST_COMPLETED, wait

from testkit import TIMEOUT_S, Cluster, Sentinel, TlsServer, info, wait_until

# Twice what the largest pool has by default, that of redis-py.
CROWD = 200

# Longer than any client waits for an answer by default, but for Lettuce, which takes 60 s.
LONG_MS = 6000

# The longest that the server allows by default, for crowds that keep a busy machine from asking.
LONGEST_KEEP_MS = 60_000

CANCELLATIONS = 1000

# Who can hold a lock at the same time: one, readers, or two.
MODES = ({}, {"shared": True}, {"limit": 2})

JOBS = 100

# Longer than any fault of a scenario keeps a client from renewing.
JOB_TTL_MS = 10_000

# What lasts for so long does not go away by itself while the runner waits.
FOR_EVER_MS = 600_000

SCENARIOS = []


def scenario(function):
    SCENARIOS.append(function)
    return function


def hold(driver, key, **options):
    lock = driver.acquire(key, **options)
    lock.token()
    return lock


def queue_up(server, driver, key, count, prefix="", **options):
    """Starts so many acquires, each when the one before has its place in the queue. The client puts the prefix
    before the key."""
    requests = []
    ahead = server.lock(prefix + key)["waiters"]
    for number in range(1, count + 1):
        requests.append(driver.acquire(key, **options))
        wait_until(
            f"{key} has {ahead + number} waiters",
            lambda: server.lock(prefix + key)["waiters"] == ahead + number,
        )
    return requests


def pass_on(requests):
    """Releases each lock as soon as it is granted."""
    waiting = set(requests)
    while waiting:
        granted, waiting = wait(waiting, TIMEOUT_S, FIRST_COMPLETED)
        assert granted, f"{len(waiting)} requests were not granted"
        for request in granted:
            request.token()
            assert request.release(), "a lock was lost"


def pass_on_in_order(requests):
    pass_on(requests)
    # Each grant has a higher token than the one before.
    tokens = [request.token() for request in requests]
    assert tokens == sorted(tokens), f"not in the order of arrival: {tokens}"


def is_free(server, key):
    lock = server.lock(key)
    return lock["state"] == b"free" and lock["waiters"] == 0


@scenario
def two_commands_when_nobody_waits(trial):
    server = trial.server()
    driver = trial.driver(server)
    assert hold(driver, "k").release()
    server.call("CONFIG", "RESETSTAT")
    for _ in range(20):
        assert hold(driver, "k").release()
    calls = {
        name.removeprefix("cmdstat_").lower(): fields.split(",")[0]
        for name, fields in info(server.control, "commandstats").items()
        if "config" not in name
    }
    assert calls == {"lock.acquire": "calls=20", "lock.release": "calls=20"}, calls
    opened = info(server.control, "stats")["total_connections_received"]
    assert opened == "0", f"{opened} connections were opened"


@scenario
def operators_see_which_process_has_a_lock(trial):
    server = trial.server()
    lock = hold(trial.driver(server), "k")
    owner = server.lock("k")["owners"][0].decode()
    assert socket.gethostname() in owner, owner
    assert lock.release()


@scenario
def order_of_arrival(trial):
    """Messages alone wake those who wait: they ask by themselves only after minutes."""
    server = trial.server()
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    drivers = [trial.driver(server), trial.driver(server)]
    lock = hold(drivers[0], "k")
    requests = []
    for number in range(20):
        requests += queue_up(server, drivers[number % 2], "k", 1, keep=FOR_EVER_MS)
    wait_until(
        "both processes have one subscribed connection",
        lambda: server.call("CLIENT", "LIST", "TYPE", "pubsub").count(b"\n") == 2,
    )
    assert lock.release()
    pass_on_in_order(requests)
    assert is_free(server, "k")


@scenario
def more_waiters_than_connections(trial):
    """Waiting takes no connection from those who work, the holder among them."""
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", CROWD, keep=LONGEST_KEEP_MS)
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def wait_longer_than_time_outs(trial):
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 2)
    # The request that waits last has waited for long.
    wait_until("they waited for long", lambda: server.waited("k")[-1] > LONG_MS)
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def time_is_over(trial):
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    assert driver.acquire("k", wait=0).error() == "busy"
    assert driver.acquire("k", wait=200).error() == "busy"
    assert server.lock("k")["waiters"] == 0, "a place in the queue was left behind"
    assert lock.release()


@scenario
def queue_is_full(trial):
    server = trial.server()
    driver = trial.driver(server)
    hold(driver, "k")
    server.call("CONFIG", "SET", "lock.max-waiters-per-key", 1)
    queue_up(server, driver, "k", 1)
    assert driver.acquire("k").error() == "queue-full"


@scenario
def all_connections_killed(trial):
    server = trial.server()
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", CROWD, keep=LONGEST_KEEP_MS)
    for kind in ("normal", "pubsub"):
        server.call("CLIENT", "KILL", "TYPE", kind)
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def message_lost(trial):
    """The subscription breaks at the moment of the grant. Whoever subscribes anew asks at once."""
    server = trial.server()
    driver = trial.driver(server)
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    token = server.call("LOCK.ACQUIRE", "k", "runner", FOR_EVER_MS)
    requests = queue_up(server, driver, "k", 1, keep=FOR_EVER_MS)
    server.call("MULTI")
    server.call("CLIENT", "KILL", "TYPE", "pubsub")
    server.call("LOCK.RELEASE", "k", "runner", "TOKEN", token)
    server.call("EXEC")
    pass_on(requests)


@scenario
def no_messages_at_all(trial):
    """Some proxies have no SUBSCRIBE, and some users no right to it."""
    server = trial.server()
    server.call("ACL", "SETUSER", "default", "-subscribe")
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 3, keep=6000)
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def process_killed_while_it_holds(trial):
    server = trial.server()
    victim, driver = trial.driver(server), trial.driver(server)
    hold(victim, "k", ttl=4000)
    requests = queue_up(server, driver, "k", 2)
    victim.kill()
    pass_on_in_order(requests)


@scenario
def process_killed_while_it_waits(trial):
    server = trial.server()
    victim, driver = trial.driver(server), trial.driver(server)
    lock = hold(driver, "k")
    queue_up(server, victim, "k", 1, keep=4000)
    requests = queue_up(server, driver, "k", 2)
    victim.kill()
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def cancelled_at_any_moment(trial):
    """What is left behind would stay for longer than the runner waits."""
    server = trial.server()
    driver = trial.driver(server)
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    seed = random.randrange(1 << 32)
    trial.note(f"seed {seed}")
    moments = random.Random(seed)
    for number in range(CANCELLATIONS):
        key = f"k{number}"
        server.call("LOCK.ACQUIRE", key, "runner", FOR_EVER_MS)
        mode = MODES[number % len(MODES)]
        request = driver.acquire(key, ttl=FOR_EVER_MS, keep=FOR_EVER_MS, **mode)
        steps = [request.withdraw, lambda: server.call("LOCK.RELEASE", key, "runner")]
        moments.shuffle(steps)
        for step in steps:
            time.sleep(moments.uniform(0, 0.002))
            step()
        if "token" in request.answer():
            assert request.release()
        else:
            assert request.error() == "cancelled", request.answer()
    wait_until("no lock is left behind", lambda: server.call("DBSIZE") == 0)
    wait_until("nobody waits", lambda: info(server.control, "lock")["lock_waiters"] == "0")


@scenario
def readers_together_and_writers_alone(trial):
    server = trial.server()
    drivers = [trial.driver(server), trial.driver(server)]
    first, second = [hold(driver, "k", shared=True) for driver in drivers]
    [writer] = queue_up(server, drivers[0], "k", 1)
    later = queue_up(server, drivers[1], "k", 2, shared=True)
    assert first.release()
    assert server.lock("k")["waiters"] == 3, "the writer did not wait for all readers"
    assert second.release()
    writer.token()
    assert server.lock("k")["waiters"] == 2, "later readers did not wait for the writer"
    assert writer.release()
    assert all(reader.token() > writer.token() for reader in later)
    pass_on(later)
    assert is_free(server, "k")


@scenario
def two_at_once_until_all_had_their_turn(trial):
    server = trial.server()
    drivers = [trial.driver(server), trial.driver(server)]
    waiting = [drivers[number % 2].acquire("k", limit=2) for number in range(50)]
    while waiting:
        wait_until("two work", lambda: sum(request.done() for request in waiting) >= 2)
        working = [request for request in waiting if request.done()]
        assert len(working) == server.lock("k")["holders"] == 2
        pass_on(working)
        waiting = [request for request in waiting if request not in working]
    assert is_free(server, "k")


@scenario
def shared_lock_is_renewed_until_its_process_is_killed(trial):
    server = trial.server()
    victim, driver = trial.driver(server), trial.driver(server)
    hold(victim, "k", ttl=6000, shared=True)
    [writer] = queue_up(server, driver, "k", 1)
    wait_until("the lock is older than its lease", lambda: server.lock("k")["age"] > 7000)
    assert not writer.done(), "the lease of the reader was over"
    victim.kill()
    pass_on([writer])


@scenario
def lease_is_renewed(trial):
    server = trial.server()
    lock = hold(trial.driver(server), "k", ttl=6000)
    wait_until("the lock is older than its lease", lambda: server.lock("k")["age"] > 7000)
    assert server.lock("k")["token"] == lock.token()
    assert lock.release()


@scenario
def told_when_the_lock_is_gone(trial):
    server = trial.server()
    lock = hold(trial.driver(server), "k", ttl=6000)
    told = lock.lost()
    server.call("DEL", "k")
    assert told.answer()["lost"]
    assert not lock.release()


@scenario
def told_when_the_server_is_out_of_reach(trial):
    server = trial.server()
    lock = hold(trial.driver(server), "k", ttl=2000)
    told = lock.lost()
    server.freeze()
    assert told.answer()["lost"]


@scenario
def server_hangs(trial):
    """Who waits goes on waiting, and nothing is left behind by a caller who did not."""
    server = trial.server()
    server.call("CONFIG", "SET", "lock.max-keep", FOR_EVER_MS)
    driver = trial.driver(server)
    assert hold(driver, "k").release()
    server.freeze()
    patient = driver.acquire("k")
    impatient = driver.acquire("left", ttl=FOR_EVER_MS, wait=500, keep=FOR_EVER_MS)
    wait([patient], LONG_MS / 1000)
    server.thaw()
    pass_on([patient])
    if "token" in impatient.answer():
        assert impatient.release()
    wait_until("no lock is left behind", lambda: server.call("DBSIZE") == 0)


@scenario
def server_restarts(trial):
    """It remembers who holds the lock, and those who wait ask again."""
    server = trial.server("--appendonly", "yes", "--appendfsync", "always")
    driver = trial.driver(server)
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 5)
    server.crash()
    server.start_again()
    assert lock.release()
    pass_on(requests)


@scenario
def tls_and_password(trial):
    server = trial.shared(TlsServer)
    driver = trial.driver(server)
    key = trial.own_key()
    lock = hold(driver, key)
    requests = queue_up(server, driver, key, 2)
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def key_prefix(trial):
    """Only for clients that have one."""
    server = trial.server()
    driver = trial.driver(server, prefix="shop:")
    lock = hold(driver, "k")
    requests = queue_up(server, driver, "k", 2, prefix="shop:")
    assert lock.release()
    pass_on_in_order(requests)


@scenario
def slot_moves_in_a_cluster(trial):
    cluster = trial.shared(Cluster)
    driver = trial.driver(cluster)
    key = trial.own_key()
    lock = hold(driver, key)
    requests = queue_up(cluster.owner_of(key), driver, key, 3)
    cluster.move(key)
    assert lock.release()
    pass_on(requests)


@scenario
def failover_under_sentinel(trial):
    sentinel = trial.own(Sentinel)
    driver = trial.driver(sentinel)
    lock = hold(driver, "k")
    requests = queue_up(sentinel.primary, driver, "k", 3)
    wait_until("the replica has the lock", lambda: sentinel.replica.call("EXISTS", "k") == 1)
    sentinel.primary.crash()
    assert lock.release()
    pass_on(requests)


def work_through(trial, server, fault):
    """Jobs take longer than their leases, a fault comes, and others want all of their locks."""
    workers, others = trial.driver(server), trial.driver(server)
    # All are on one node of a cluster.
    keys = [f"{{{trial.own_key()}}}:{number}" for number in range(JOBS)]
    jobs = [workers.acquire(key, ttl=JOB_TTL_MS) for key in keys]
    tokens = [job.token() for job in jobs]
    started = time.monotonic()
    waiting = [others.acquire(key, ttl=JOB_TTL_MS) for key in keys]
    fault(keys)
    wait_until("the leases are over", lambda: (time.monotonic() - started) * 1000 > JOB_TTL_MS)
    granted = [request for request in waiting if request.done()]
    assert not granted, f"{len(granted)} locks were given to a second client"
    lost = [job for job in jobs if not job.release()]
    assert not lost, f"{len(lost)} jobs lost their locks"
    pass_on(waiting)
    assert all(request.token() > token for request, token in zip(waiting, tokens))


@scenario
def long_jobs_and_a_planned_restart(trial):
    server = trial.server()

    def restart(_keys):
        server.shut_down()
        server.start_again()

    work_through(trial, server, restart)


@scenario
def long_jobs_and_a_failover(trial):
    sentinel = trial.own(Sentinel)
    work_through(trial, sentinel, lambda _keys: sentinel.primary.crash())


@scenario
def long_jobs_and_a_slot_that_moves(trial):
    cluster = trial.shared(Cluster)
    work_through(trial, cluster, lambda keys: cluster.move(keys[0]))
