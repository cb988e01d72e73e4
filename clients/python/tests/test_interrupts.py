"""A signal handler that raises, as Ctrl-C and the time limits of task queues do."""

import itertools
import random
import signal
import sys
import threading
import time

import pytest
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Lock
from testkit import wait_until

# A handler can run inside a finalizer, where its exception is dropped.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


class Interrupt(BaseException):
    pass


@pytest.fixture
def alarm():
    def interrupt(*_):
        raise Interrupt

    before = signal.signal(signal.SIGALRM, interrupt)
    yield lambda seconds: signal.setitimer(signal.ITIMER_REAL, seconds)
    signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, before)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_the_process_can_lock_after_many_interrupts(client, alarm):
    moments, keys, end = random.Random(1), itertools.count(), time.monotonic() + 3
    while time.monotonic() < end:
        try:
            alarm(moments.uniform(0.00001, 0.0005))
            for _ in range(100):
                with Lock(client, next(keys), wait=20):
                    pass
            alarm(0)
        except Interrupt:
            pass
    with Lock(client, "last", wait=20) as lock:
        assert lock.held


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_shared_object_survives_an_interrupt_at_each_call(server, client):
    lock = Lock(client, "k", wait=20)

    def interrupt_at(goal):
        calls = itertools.count()

        def profile(frame, event, _argument):
            # Skip the call of `__exit__` itself, because no code can handle an interrupt before its
            # first instruction.
            is_own = "redis_lock_client" in frame.f_code.co_filename
            is_call = event == "call" and frame.f_code.co_name != "__exit__"
            if is_own and is_call and next(calls) == goal:
                raise Interrupt

        return profile

    for goal in itertools.count():
        with lock:
            pass
        try:
            sys.setprofile(interrupt_at(goal))
            with lock:
                pass
            # Python removes a profile function that has raised. If it is still set, all calls have
            # been covered. A missing exception proves nothing, because a closing generator swallows
            # it.
            if sys.getprofile():
                break
        except Interrupt:
            wait_until(f"call {goal} leaves no lock", lambda: not server.call("EXISTS", "k"), 20)
        finally:
            sys.setprofile(None)
    assert goal > 50


def test_a_signal_that_does_not_wake_the_wait_ends_it_soon(server, client, alarm):
    """A signal sent to another thread does not wake the main thread, like one that arrives just
    before it blocks.
    """

    def send():
        wait_until("it waits", lambda: server.call("PUBSUB", "CHANNELS") and server.waited("k"))
        time.sleep(0.3)
        signal.pthread_kill(threading.get_ident(), signal.SIGALRM)

    server.call("LOCK.ACQUIRE", "k", "other", 60_000)
    threading.Thread(target=send).start()
    started = time.monotonic()
    with pytest.raises(Interrupt):
        Lock(client, "k", keep=60).acquire()
    assert time.monotonic() - started < 10


def granting_client():
    return scripted_client(lambda _connection, _words, reply: reply.set_result(1))


@pytest.mark.parametrize("lost", ["workers", "first step"])
def test_a_loop_recovers_from_callbacks_that_an_interrupt_made_asyncio_drop(lost):
    async def main():
        lock = FakeTimeLock(granting_client(), "k", wait=11)
        session = lock._session()
        async with lock:
            [lane] = session.transport._own_lanes
        if lost == "workers":
            lane._busy = lane._bounds.connections
        else:
            session.runtime._starting[lane.drain] = None, session.runtime.now()
        assert await lock.acquire()
        assert await lock.release()

    run_with_fake_time(main())
