"""What the conformance suite cannot see: the API, and processes that fork."""

import asyncio
import multiprocessing
import signal
import subprocess
import sys
import threading
import time

import pytest
import redis
import redis.asyncio

from redis_lock_client import AsyncLock, Deadlock, Lock, LockBusy, LockError, LockLost


@pytest.fixture
def client(server):
    with redis.Redis(port=server.port) as client:
        yield client


def wait_until(is_so):
    deadline = time.monotonic() + 60
    while not is_so():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_tokens_grow_and_a_lock_can_be_used_again(client):
    lock = Lock(client, "k")
    tokens = []
    for _ in range(2):
        with lock:
            tokens.append(lock.token)
            lock.check()
        assert not lock.held
    assert tokens[0] < tokens[1]


def test_settings_that_make_no_sense_are_named(client):
    with pytest.raises(ValueError, match="ttl"):
        Lock(client, "k", ttl=0)
    with pytest.raises(ValueError, match="wait"):
        Lock(client, "k", wait=-1)
    with pytest.raises(ValueError, match="keep"):
        Lock(client, "k", keep=0)
    with pytest.raises(TypeError, match="client"):
        AsyncLock(client, "k")


def test_a_lock_object_has_one_holder(client):
    lock = Lock(client, "k")
    with pytest.raises(LockError, match="not acquired"):
        lock.release()
    with lock, pytest.raises(LockError, match="acquired already"):
        lock.acquire()


def test_an_owner_that_waits_for_itself_is_told(client):
    with Lock(client, "k", owner="me"), pytest.raises(Deadlock):
        Lock(client, "k", owner="me").acquire()


def test_errors_of_the_server_are_raised_at_once(client):
    client.lpush("list", 1)
    with pytest.raises(redis.ResponseError, match="wrong kind of value"):
        Lock(client, "list").acquire()
    with pytest.raises(redis.ResponseError, match="SHARED and LIMIT can't be given together"):
        Lock(client, "k", shared=True, limit=2).acquire()


def test_clients_that_decode_answers_are_woken(server):
    client = redis.Redis(port=server.port, decode_responses=True)
    first, second = Lock(client, "k"), Lock(client, "k", keep=60)
    first.acquire()
    waiter = threading.Thread(target=second.acquire)
    waiter.start()
    wait_until(lambda: server.lock("k")["waiters"] == 1)
    first.release()
    waiter.join(15)
    assert second.held


def test_the_end_of_the_block_tells_of_a_loss(client):
    with pytest.raises(LockLost):
        with Lock(client, "k"):
            client.delete("k")


def test_the_error_of_the_work_comes_first(client):
    with pytest.raises(ZeroDivisionError):
        with Lock(client, "k"):
            client.delete("k")
            1 / 0


def test_a_forgotten_lock_is_not_renewed(server, client):
    Lock(client, "k", ttl=1).acquire()
    wait_until(lambda: server.lock("k")["state"] == b"free")


def test_a_child_process_has_threads_of_its_own(server, client):
    """The parent has a subscription and a timer, and a process that it forks inherits neither."""
    server.call("CONFIG", "SET", "lock.max-keep", 600_000)
    with Lock(client, "k"):
        with pytest.raises(LockBusy):
            Lock(client, "k", wait=0.1).acquire()
        child = multiprocessing.get_context("fork").Process(
            target=work_in_a_child, args=(server, client)
        )
        child.start()
        wait_until(lambda: server.lock("k")["waiters"] == 1)
    child.join(60)
    child.kill()
    child.join()
    assert child.exitcode == 0


def work_in_a_child(server, client):
    # Without messages it would ask again after 200 seconds.
    with Lock(client, "k", ttl=6, keep=600):
        wait_until(lambda: server.lock("k")["ttl"] < 5000)
        wait_until(lambda: server.lock("k")["ttl"] > 5000)


def test_the_work_in_a_task_is_cancelled_when_the_lock_is_lost(server):
    async def work():
        async with redis.asyncio.Redis(port=server.port) as client:
            with pytest.raises(LockLost):
                async with AsyncLock(client, "k", ttl=6):
                    await client.delete("k")
                    await asyncio.sleep(60)
            # The cancellation went no further.
            assert await client.ping()

    asyncio.run(work())


def test_cancelling_the_work_releases_the_lock(server):
    async def work(client, has_lock):
        async with AsyncLock(client, "k"):
            has_lock.set()
            await asyncio.sleep(60)

    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            has_lock = asyncio.Event()
            task = asyncio.create_task(work(client, has_lock))
            await has_lock.wait()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert await client.exists("k") == 0

    asyncio.run(main())


def test_a_caller_is_not_kept_by_a_server_that_hangs(server):
    async def main():
        client = redis.asyncio.Redis(port=server.port)
        await client.ping()
        server.freeze()
        started = time.monotonic()
        with pytest.raises(TimeoutError):
            await AsyncLock(client, "k", wait=0.5).acquire()
        # redis-py by itself goes on for almost a minute.
        assert time.monotonic() - started < 20

    asyncio.run(main())


def test_a_pool_of_one_connection_is_enough(server):
    pool = redis.BlockingConnectionPool(port=server.port, max_connections=1)
    client = redis.Redis(connection_pool=pool)
    first, second = Lock(client, "k"), Lock(client, "k", keep=60)
    first.acquire()
    waiter = threading.Thread(target=second.acquire, daemon=True)
    waiter.start()
    wait_until(lambda: server.call("PUBSUB", "CHANNELS") and server.lock("k")["waiters"] == 1)
    assert first.release()
    waiter.join(15)
    assert second.release()


def test_a_lock_object_that_is_older_than_the_process(server, client):
    server.call("CONFIG", "SET", "lock.max-keep", 600_000)
    lock = Lock(client, "k", keep=600)
    with Lock(client, "k"):
        with pytest.raises(LockBusy):
            Lock(client, "k", wait=0.1).acquire()
        # Without messages the child would ask again after 200 seconds.
        child = multiprocessing.get_context("fork").Process(target=lock.acquire)
        child.start()
        wait_until(lambda: server.lock("k")["waiters"] == 1)
    child.join(60)
    child.kill()
    child.join()
    assert child.exitcode == 0


def test_renewals_wait_for_a_thread_to_spare(server, client, monkeypatch):
    """Python raises a `RuntimeError` when the system refuses another thread."""
    start = threading.Thread.start
    refusals = []

    def refuse(thread):
        if thread.name == "redis-lock" and len(refusals) < 3:
            refusals.append(thread)
            raise RuntimeError("can't start new thread")
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", refuse)
    with Lock(client, "k", ttl=6):
        wait_until(lambda: server.lock("k")["age"] > 7000)
    assert len(refusals) == 3


def test_a_free_lock_is_granted_however_short_the_wait(server):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            # Connecting takes longer.
            async with AsyncLock(client, "k", wait=0.0001) as lock:
                assert lock.held

    asyncio.run(main())


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
def test_a_program_that_is_interrupted_leaves_no_place_behind(server, client, kind):
    with Lock(client, "k"):
        code = INTERRUPTIBLE + WAITING[kind].format(server.port)
        program = subprocess.Popen([sys.executable, "-c", code])
        wait_until(lambda: server.lock("k")["waiters"] == 1)
        program.send_signal(signal.SIGINT)
        program.wait(60)
        assert server.lock("k")["waiters"] == 0


# A shell's background job ignores SIGINT, and passes that on to its children.
INTERRUPTIBLE = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
WAITING = {
    "threads": """
import redis
from redis_lock_client import Lock
Lock(redis.Redis(port={}), "k").acquire()
""",
    "asyncio": """
import asyncio
import redis.asyncio
from redis_lock_client import AsyncLock
async def main():
    await AsyncLock(redis.asyncio.Redis(port={}), "k").acquire()
asyncio.run(main())
""",
}


def test_an_interrupt_while_a_thread_starts_reaches_the_caller(server):
    def interrupt(frame, event, _argument):
        # Here `Thread.start` has let go of the lock of its Event.
        if event == "call" and frame.f_code.co_name == "_acquire_restore":
            wait_until(lambda: not frame.f_locals["self"]._lock.locked())
            raise KeyboardInterrupt

    # A database of its own, so that no thread is running for this client yet.
    lock = Lock(redis.Redis(port=server.port, db=7), "k")
    # The new thread must not run before `start` waits for it.
    interval = sys.getswitchinterval()
    sys.setswitchinterval(10)
    sys.setprofile(interrupt)
    try:
        with pytest.raises(KeyboardInterrupt):
            lock.acquire()
    finally:
        sys.setprofile(None)
        sys.setswitchinterval(interval)
    assert not lock.held
