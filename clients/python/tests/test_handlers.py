"""A signal handler or a finalizer that uses a lock, at whichever line the package has reached."""

import asyncio
import itertools
import logging
import sys
import threading

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Lock, LockClosed, LockError, LockLost, MultiLock, close
from redis_lock_client.compat import RedisPyLock
from redis_lock_client.testing import MemoryServer
from testkit import wait_until

# With these settings a release that hangs raises after 10 seconds, and no lease expires during a
# test.
SETTINGS = {"ttl": 600, "failover_timeout": 10}
REFUSAL = "a signal handler or a finalizer has interrupted"


def take(pending):
    try:
        return pending.pop()
    except IndexError:
        return None


def tracer(seen, pending, results):
    """Returns a trace function that runs one pending handler at each line of the package not yet in
    `seen`.
    """

    def trace(frame, event, _argument):
        place = frame.f_code.co_filename, frame.f_lineno
        if "redis_lock_client" not in place[0]:
            return None
        if event == "line" and place not in seen and (handler := take(pending)):
            seen.add(place)
            results.append((place, handler()))
        return trace

    return trace


def by_release(client, key):
    lock = Lock(client, key, **SETTINGS)
    lock.acquire()
    return lambda: lock.release() and not lock.held


def by_closing_a_generator(client, key):
    def pages():
        with Lock(client, key, **SETTINGS):
            yield

    next(generator := pages())
    return lambda: generator.close() is None


def by_release_of_several(client, key):
    lock = MultiLock(client, [f"{key}:a", f"{key}:b"], **SETTINGS)
    lock.acquire()
    return lambda: lock.release() and not lock.held


def by_release_of_redis_py(client, key):
    lock = client.lock(key, lock_class=RedisPyLock)
    lock.acquire()
    return lambda: lock.release() is None


WAYS = [by_release, by_closing_a_generator, by_release_of_several, by_release_of_redis_py]


class Prefixed(redis.Redis):
    """The override makes this a client that may change keys, which the package uses on the caller's
    thread.
    """

    def execute_command(self, *words, **options):
        return super().execute_command(*words, **options)


def try_in_vain(client):
    assert not Lock(client, "taken", **SETTINGS).try_acquire()


def try_check_and_release(client):
    lock = Lock(client, "own", **SETTINGS)
    assert lock.try_acquire()
    lock.check()
    assert lock.release()


@pytest.mark.parametrize("kind", ["plain", "prefixed", "memory"])
def test_a_release_at_each_line_of_a_try_a_check_and_a_release(server, kind, caplog):
    if kind == "memory":
        client = MemoryServer()
        client.occupy("taken")
    else:
        client = (redis.Redis if kind == "plain" else Prefixed)(port=server.port)
        server.call("LOCK.ACQUIRE", "taken", "other", 600_000)
    keys = client.held_keys if kind == "memory" else client.keys
    seen, results = set(), []
    releases = (WAYS[n % len(WAYS)](client, f"handled{n}") for n in itertools.count())

    with Lock(client, "bystander", ttl=6, failover_timeout=10):
        for work in try_in_vain, try_check_and_release:
            while True:
                # Run one handler per pass, because a release in progress would push the work off
                # its usual path.
                sys.settrace(tracer(seen, pending := [next(releases)], results))
                try:
                    work(client)
                finally:
                    sys.settrace(None)
                if release := take(pending):
                    assert release()
                    break
                for thread in threading.enumerate():
                    if thread.name == "redis-lock-release" and thread.is_alive():
                        thread.join()
    wait_until("all are released", lambda: len(keys()) == 1)
    assert len(results) > 300
    assert [place for place, was_held in results if not was_held] == []
    assert "handled" not in caplog.text


def test_a_release_at_each_line_of_the_background(server, client, caplog):
    pending, results, lock = [], [], Lock(client, "awaited", ttl=3, wait=20)
    threading.settrace(tracer(set(), pending, results))
    try:
        pending += [by_release(client, f"handled{number}") for number in range(800)]
        server.call("LOCK.ACQUIRE", "awaited", "other", 300)
        with lock:
            granted = server.call("PEXPIRETIME", "awaited")
            wait_until("a renewal", lambda: server.call("PEXPIRETIME", "awaited") > granted + 500)
    finally:
        threading.settrace(None)
    assert pending, "some lines got no release"
    while release := take(pending):
        assert release()
    assert len(results) > 200
    assert [place for place, was_held in results if not was_held] == []
    wait_until("all are released", lambda: not server.call("KEYS", "*"))
    assert "handled" not in caplog.text


def test_a_release_leaves_the_only_connection_to_the_interrupted_request(server, monkeypatch):
    client = Prefixed(port=server.port, single_connection_client=True)
    # Imitate valkey-py, whose single connection has no mutex.
    client._single_connection_client = False
    server.call("LOCK.ACQUIRE", "taken", "other", 600_000)
    releases, read = [by_release(client, "k")], client.connection.read_response

    def interrupted(*arguments, **options):
        assert not releases or releases.pop()()
        return read(*arguments, **options)

    monkeypatch.setattr(client.connection, "read_response", interrupted)
    try_in_vain(client)
    assert not releases
    wait_until("it is released", lambda: not server.call("EXISTS", "k"))


@pytest.mark.parametrize("is_single", [False, True])
def test_redis_pys_lock_is_released_on_the_thread_that_knows_its_key(server, is_single):
    tenant = threading.local()
    tenant.prefix = "tenant:"

    class Tenants(redis.Redis):
        def execute_command(self, name, *words, **options):
            if name.startswith("LOCK."):
                words = getattr(tenant, "prefix", "") + words[0], *words[1:]
            return super().execute_command(name, *words, **options)

    client = Tenants(port=server.port, single_connection_client=is_single)
    # Imitate valkey-py, whose single connection has no mutex.
    client._single_connection_client = False
    lock = client.lock("k", timeout=600, lock_class=RedisPyLock)
    assert lock.acquire() and server.call("EXISTS", "tenant:k")
    with Lock(client, "k")._session().runtime.mutex:
        lock.release()
    assert not server.call("EXISTS", "tenant:k")


def test_a_handler_can_wait_at_each_line_of_a_check(server, client):
    def acquire_and_release():
        with Lock(client, "handled", **SETTINGS):
            pass
        return not server.call("EXISTS", "handled")

    with Lock(client, "k", **SETTINGS) as lock:
        sys.settrace(tracer(set(), pending := [acquire_and_release] * 200, results := []))
        try:
            lock.check()
        finally:
            sys.settrace(None)
    assert results and pending
    assert [place for place, is_free in results if not is_free] == []


def test_a_handler_that_interrupts_a_wait_can_wait_itself(server, client, monkeypatch):
    lock = Lock(client, "k", **SETTINGS)
    lock.acquire()
    runtime = lock._session().runtime
    wait, steps = type(runtime.event()).wait, [lock]

    def interrupted(event, seconds):
        if threading.current_thread() is threading.main_thread() and steps:
            assert steps.pop().release()
            assert not server.call("EXISTS", "k")
            with Lock(client, "other", wait=0, **SETTINGS):
                server.call("LOCK.RELEASE", "taken", "other")
        return wait(event, seconds)

    server.call("LOCK.ACQUIRE", "taken", "other", 600_000)
    monkeypatch.setattr(type(runtime.event()), "wait", interrupted)
    with Lock(client, "taken", wait=20):
        assert not steps


def test_other_calls_fail_at_once_and_leave_the_mutex_locked(client):
    with Lock(client, "exported") as lock:
        handle = lock.export()
    with Lock(client, "k") as lock:
        grant = lock.inspect().grants[0]
        calls = [
            Lock(client, "free").acquire,
            MultiLock(client, ["a", "b"]).try_acquire,
            client.lock("free", lock_class=RedisPyLock).acquire,
            lambda: lock.extend(60),
            lambda: lock.guard("SET", "n", 1),
            lambda: lock.force_release(grant),
            lambda: Lock.resume(client, handle),
            lock.inspect,
            lock.export,
        ]
        for refused in calls:
            with lock._session().runtime.mutex, pytest.raises(LockError, match=REFUSAL):
                refused()
        with lock._session().runtime.mutex:
            lock.check()
            close(client)
    with pytest.raises(LockClosed):
        lock.acquire()


def test_a_release_that_cannot_wait_logs_a_loss(server, client, caplog):
    lock = Lock(client, "k", **SETTINGS)
    lock.acquire()
    server.call("DEL", "k")
    with lock._session().runtime.mutex:
        assert lock.release()
    wait_until("it is logged", lambda: "was lost: the server no longer has it" in caplog.text)


def test_a_block_that_cannot_wait_raises_a_loss_that_is_known():
    memory = MemoryServer()
    lock = Lock(memory, "k")
    lock.__enter__()
    memory.revoke("k")
    with lock._session().runtime.mutex, pytest.raises(LockLost):
        lock.__exit__(None, None, None)


def test_a_coroutine_that_is_closed_inside_the_package_releases(server):
    async def main():
        client = redis.asyncio.Redis(port=server.port)
        lock = AsyncLock(client, "k", **SETTINGS)
        await lock.__aenter__()
        ending = lock.__aexit__(GeneratorExit, GeneratorExit(), None)
        with lock._session().runtime.mutex, pytest.raises(StopIteration):
            ending.send(None)
        await asyncio.to_thread(wait_until, "it is free", lambda: not server.call("EXISTS", "k"))

    asyncio.run(main())


def test_a_log_handler_and_a_credential_provider_may_use_locks(server):
    memory, uses = MemoryServer(), []

    def use_a_lock(name):
        with Lock(memory, name, wait=20):
            uses.append(name)

    class Provider(redis.CredentialProvider):
        def get_credentials(self):
            use_a_lock("provider")
            return "default", "any"

    class Handler(logging.Handler):
        def emit(self, record):
            use_a_lock("handler")

    logger = logging.getLogger("redis_lock_client")
    logger.addHandler(handler := Handler())
    try:
        client = redis.Redis(port=server.port, credential_provider=Provider())
        lock = Lock(client, "k", ttl=1, renew=False, failover_timeout=10)
        lock.acquire()
        wait_until("both have used a lock", lambda: {"provider", "handler"} <= set(uses))
    finally:
        logger.removeHandler(handler)


def test_a_release_that_cannot_wait_ends_only_the_inner_hold(server, client):
    with Lock(client, "k", reentrant=True, **SETTINGS) as outer:
        inner = Lock(client, "k", reentrant=True, **SETTINGS)
        inner.acquire()
        with inner._session().runtime.mutex:
            assert inner.release()
        for thread in threading.enumerate():
            if thread.name == "redis-lock-release":
                thread.join()
        assert outer.held and server.call("EXISTS", "k")


def owned_in_a_finalizer(lock):
    with Lock(lock.redis, "k")._session().runtime.mutex:
        return lock.owned()


@pytest.mark.parametrize("timeout", [None, 600])
def test_redis_pys_idiom_releases_in_a_finalizer(server, client, timeout):
    lock = client.lock("k", timeout=timeout, lock_class=RedisPyLock)
    assert not owned_in_a_finalizer(lock)
    assert lock.acquire()
    with Lock(client, "k")._session().runtime.mutex:
        assert lock.owned()
        lock.release()
        assert not lock.owned()
    wait_until("it is released", lambda: not server.call("EXISTS", "k"))


@pytest.mark.parametrize(("extension", "end"), [(0, 600), (300, 300), (900, 900)])
def test_owned_in_a_finalizer_ends_with_the_lease(client, monkeypatch, extension, end):
    lock = client.lock("k", timeout=600, lock_class=RedisPyLock)
    assert lock.acquire()
    if extension:
        lock.extend(extension, replace_ttl=True)
    runtime = Lock(client, "k")._session().runtime
    now = runtime.now()
    monkeypatch.setattr(runtime, "now", lambda: now + end - 100)
    assert owned_in_a_finalizer(lock)
    monkeypatch.setattr(runtime, "now", lambda: now + end)
    assert not owned_in_a_finalizer(lock)


def test_owned_asks_the_server_where_it_can_and_remembers_the_reply(server, client):
    lock, copy = (client.lock("k", timeout=600, lock_class=RedisPyLock) for _ in range(2))
    assert lock.acquire()
    copy.local.token = lock.local.token
    assert owned_in_a_finalizer(copy)
    server.call("DEL", "k")
    assert owned_in_a_finalizer(lock)
    assert not lock.owned()
    assert not owned_in_a_finalizer(lock)


def test_owned_in_a_finalizer_knows_of_a_lost_renewal(server, client):
    lock = client.lock("k", lock_class=RedisPyLock)
    lock.renewed_ttl = 1.5
    assert lock.acquire()
    server.call("DEL", "k")
    wait_until("the loss is known", lambda: not owned_in_a_finalizer(lock))
