"""Tests of events that the shared scenarios cannot cover: Python's own ways to lock and to fail."""

import asyncio
import functools
import gc
import itertools
import os
import pathlib
import re
import subprocess
import sys
import threading
import weakref

import pytest
import redis
import redis.asyncio

from redis_lock_client import (
    AcquisitionEnded,
    AsyncLock,
    Lock,
    LockError,
    LockLost,
    MultiLock,
    add_listener,
    close,
)
from redis_lock_client._runtime import dispatcher
from redis_lock_client._runtime.dispatcher import ALWAYS_KEPT, THREAD_NAME
from redis_lock_client.compat import AsyncRedisPyLock, RedisPyLock
from redis_lock_client.testing import MemoryServer
from testkit import wait_until

PACKAGE = pathlib.Path(__file__).parents[1]


class Heard:
    def __init__(self):
        self.events, self.threads = [], []

    def __call__(self, event):
        self.threads.append(threading.current_thread().name)
        self.events.append(event)

    def summary(self):
        return [f"{event.key} {event.outcome}" for event in self.events]

    def wait_for(self, *summary):
        wait_until(f"{summary} arrive", lambda: len(self.events) >= len(summary))
        assert self.summary() == list(summary)


@pytest.fixture
def listen():
    removers = []
    yield lambda listener: removers.append(add_listener(listener))
    for remove in removers:
        remove()


@pytest.fixture
def heard(listen):
    # Locks that earlier tests left behind were mostly taken without a listener, and send no event.
    listen(heard := Heard())
    return heard


@pytest.fixture
def memory():
    return MemoryServer()


def raising(error, outcome):
    def listener(event):
        if event.outcome == outcome:
            raise error

    return listener


def example(page, word):
    blocks = re.findall(r"```python\n(.*?)```", (PACKAGE / page).read_text(), re.DOTALL)
    return next(block for block in blocks if word in block)


def test_an_event_prints_if_its_error_refers_to_it():
    event = AcquisitionEnded("k", "error", 0.5, None, ValueError())
    event.error.args = (event,)
    assert repr(event) == (
        "AcquisitionEnded(key='k', outcome='error', seconds=0.5, token=None, error=ValueError(...))"
    )


def test_an_event_prints_without_the_attributes_of_its_subclass():
    class Timed(AcquisitionEnded):
        # A subclass's private names must not replace a method that `repr` calls.
        _format = "{key} took {seconds} s"

        @functools.cached_property
        def milliseconds(self):
            return self.seconds * 1000

    event = Timed("k", "granted", 0.5, 7, None)
    assert event.milliseconds == 500
    assert repr(event).endswith(
        "Timed(key='k', outcome='granted', seconds=0.5, token=7, error=None)"
    )


def test_each_way_to_lock_calls_the_listener_on_the_caller(client, heard):
    # From the second lock on, the caller sends its own requests.
    for key in "first", "direct":
        with Lock(client, key):
            assert heard.summary()[-1] == f"{key} granted"
    Lock(client, lambda item: f"stock:{item}")(lambda item: None)("pen")
    MultiLock(client, lambda: ["multi"])(lambda: None)()
    for key, timeout in ("renewed", None), ("timed", 60):
        with client.lock(key, timeout=timeout, lock_class=RedisPyLock):
            pass
    keys = "first", "direct", "stock:pen", "multi", "renewed", "timed"
    assert heard.summary() == [f"{key} {end}" for key in keys for end in ("granted", "released")]
    assert set(heard.threads) == {threading.current_thread().name}


def test_redis_pys_lock_has_one_event_however_often_it_asks(memory, heard):
    async def main():
        holder, rival = (memory.lock("k", lock_class=AsyncRedisPyLock) for _ in range(2))
        assert await holder.acquire(token="same")
        assert not await rival.acquire(token="same", blocking_timeout=0.1, sleep=0.01)
        rival.local.token = holder.local.token
        await rival.release()

    asyncio.run(main())
    assert heard.summary() == ["k granted", "k busy", "k released"]


def test_redis_pys_lock_with_a_timeout_is_lost_at_its_extended_end(memory, heard):
    lock = memory.lock("k", timeout=60, lock_class=RedisPyLock)
    assert lock.acquire()
    lock.extend(0.2, replace_ttl=True)
    heard.wait_for("k granted", "k lost")
    assert "fixed lease" in heard.events[1].cause
    assert 0.2 <= heard.events[1].seconds < 60


def test_redis_pys_lock_with_a_timeout_does_not_keep_its_event_loop(server, heard):
    async def main():
        async with redis.asyncio.Redis(port=server.port) as client:
            assert await client.lock("timed", timeout=60, lock_class=AsyncRedisPyLock).acquire()
        return weakref.ref(asyncio.get_running_loop())

    loop = asyncio.run(main())
    gc.collect()
    assert loop() is None
    heard.wait_for("timed granted", "timed abandoned")


@pytest.mark.parametrize("finder", ["release", "reacquire"])
def test_redis_pys_lock_reports_a_deletion(memory, heard, finder):
    lock = memory.lock("k", timeout=60, lock_class=RedisPyLock)
    assert lock.acquire()
    memory.revoke("k")
    with pytest.raises(redis.exceptions.LockNotOwnedError):
        getattr(lock, finder)()
    heard.wait_for("k granted", "k lost")
    assert heard.events[1].cause == "the server no longer has it"


def test_a_wait_that_starts_over_is_cancelled(memory, heard):
    memory.occupy("b")
    lock = MultiLock(memory, ["a", "b"], wait=60)
    (thread := threading.Thread(target=lock(lambda: None))).start()
    wait_until("it waits", lambda: Lock(memory, "b").inspect().waiters)
    memory.revoke("a")
    wait_until("it starts over", lambda: heard.summary().count("a granted") == 2)
    memory.revoke("b")
    thread.join()
    wait_until("the loss arrives", lambda: "a lost" in heard.summary())
    assert sorted(heard.summary()) == [
        *("a granted", "a granted", "a lost", "a released"),
        *("b cancelled", "b granted", "b released"),
    ]


@pytest.mark.parametrize("renew", [True, False])
def test_a_dropped_lock_is_abandoned(memory, heard, renew):
    Lock(memory, "k", ttl=1.5, renew=renew).acquire()
    gc.collect()
    heard.wait_for("k granted", "k abandoned")
    assert heard.events[1].cause == "nothing refers to its object"
    assert heard.threads[1] == THREAD_NAME


def test_a_release_that_fails_is_abandoned(server, client, heard):
    lock = Lock(client, "k")
    lock.acquire()
    server.call("ACL", "SETUSER", "default", "-lock.release")
    with pytest.raises(redis.exceptions.NoPermissionError):
        lock.release()
    assert heard.summary() == ["k granted", "k abandoned"]
    assert "NoPermissionError" in heard.events[1].cause


def test_the_lease_is_renewed_during_the_first_event_and_released_before_the_second(
    server, client, listen
):
    steps = []

    def listener(event):
        if event.outcome == "granted":
            end = server.call("PEXPIRETIME", "k")
            wait_until("a renewal", lambda: server.call("PEXPIRETIME", "k") > end)
        steps.append(server.call("EXISTS", "k"))

    listen(listener)
    with Lock(client, "k", ttl=3):
        pass
    assert steps == [1, 0]


def test_a_loss_during_the_event_of_the_grant_follows_it(memory, listen):
    def revoke(event):
        if event.outcome == "granted":
            memory.revoke("k")
            # If the loss were posted at once, the background thread would deliver it during this
            # wait.
            threading.Event().wait(0.1)

    listen(revoke)
    listen(heard := Heard())
    with pytest.raises(LockLost), Lock(memory, "k"):
        pass
    heard.wait_for("k granted", "k lost")


WAYS = {
    "block": lambda memory: Lock(memory, "k").__enter__,
    "several": lambda memory: MultiLock(memory, ["k"]).acquire,
    "renewed": lambda memory: memory.lock("k", lock_class=RedisPyLock).acquire,
    "timed": lambda memory: memory.lock("k", timeout=600, lock_class=RedisPyLock).acquire,
    "asyncio": lambda memory: lambda: asyncio.run(AsyncLock(memory, "k").acquire()),
}


@pytest.mark.parametrize("way", WAYS)
def test_an_interrupt_in_a_listener_strands_no_grant(memory, listen, way):
    error = asyncio.CancelledError if way == "asyncio" else KeyboardInterrupt
    listen(raising(error, "granted"))
    listen(heard := Heard())
    acquire = WAYS[way](memory)
    with pytest.raises(error):
        acquire()
    heard.wait_for("k granted", "k abandoned")
    wait_until("it is free", lambda: not memory.held_keys(), 10)


@pytest.mark.parametrize("outcome", ["exported", "granted"])
def test_an_interrupt_in_a_listener_strands_no_handle(memory, listen, heard, outcome):
    lock = Lock(memory, "k", ttl=600)
    lock.acquire()
    listen(raising(KeyboardInterrupt, outcome))
    with pytest.raises(KeyboardInterrupt):
        Lock.resume(memory, lock.export())
    wait_until("it is free", lambda: not memory.held_keys(), 10)
    resumed = ["k granted", "k abandoned"] if outcome == "granted" else []
    heard.wait_for("k granted", "k exported", *resumed)


def test_no_exception_ends_the_background_thread(memory, listen, caplog):
    listen(raising(SystemExit("on purpose"), "lost"))
    listen(heard := Heard())
    lock = Lock(memory, "k")
    lock.acquire()
    memory.revoke("k")
    heard.wait_for("k granted", "k lost")
    assert "a lock listener failed: SystemExit: on purpose" in caplog.text


def test_a_handler_under_the_mutex_calls_no_listener(client, heard):
    lock = Lock(client, "k")
    lock.acquire()
    with lock._session().runtime.mutex:
        with pytest.raises(LockError):
            Lock(client, "other").acquire()
        assert lock.release()
    heard.wait_for("k granted", "other error", "k released")
    assert heard.threads[1:] == [THREAD_NAME] * 2


def test_a_handler_that_interrupts_a_listener_does_not_call_it_again(memory, listen, heard):
    mutex, handled = threading.Lock(), Lock(memory, "handled")
    handled.acquire()

    def listener(event):
        assert mutex.acquire(timeout=10)
        if event.outcome == "granted":
            handled.release()
        mutex.release()

    listen(listener)
    (lock := Lock(memory, "k")).acquire()
    heard.wait_for("handled granted", "k granted", "handled released")
    assert heard.threads[2] == THREAD_NAME
    lock.release()


def test_a_release_at_each_line_of_a_lock_has_one_event(memory, heard):
    seen, keys = set(), (f"handled{number}" for number in itertools.count())

    def trace(frame, event, _argument):
        place = frame.f_code.co_filename, frame.f_lineno
        is_new = place not in seen and re.search(r"(events|watch|lease)\.py", place[0])
        if event == "line" and is_new and handled:
            seen.add(place)
            handled.pop().release()
        return trace

    handled = []
    while not handled:
        handled.append(Lock(memory, next(keys)))
        handled[0].acquire()
        sys.settrace(trace)
        try:
            with Lock(memory, "k"):
                pass
        finally:
            sys.settrace(None)
    handled.pop().release()
    assert len(seen) > 80
    count = 2 * (len(seen) + 1)
    wait_until("all arrive", lambda: len(heard.events) >= 2 * count)
    assert (
        sorted(each.outcome for each in heard.events) == ["granted"] * count + ["released"] * count
    )


def test_a_hook_on_a_worker_calls_no_listener_there(server, memory, heard):
    class Provider(redis.CredentialProvider):
        def get_credentials(self):
            with Lock(memory, "hook"):
                return "default", "any"

    Lock(redis.Redis(port=server.port, credential_provider=Provider()), "k").inspect()
    heard.wait_for("hook granted", "hook released")
    assert heard.threads == [THREAD_NAME] * 2


def test_a_release_and_a_loss_side_by_side_have_one_event(memory, heard):
    for number in range(100):
        (lock := Lock(memory, str(number))).acquire()
        (thread := threading.Thread(target=lock._lease().lose)).start()
        lock.release()
        thread.join()
    wait_until("all arrive", lambda: len(heard.events) >= 200)
    ends = [int(event.key) for event in heard.events if event.outcome != "granted"]
    assert sorted(ends) == list(range(100))


@pytest.mark.parametrize(("max_delay", "dropped"), [(0.5, 20), (3600, 0)])
def test_pending_events_are_bounded_once_the_oldest_is_overdue(
    memory, listen, heard, caplog, monkeypatch, max_delay, dropped
):
    # The first revoke waits for a second, so the first event is then older than the short delay.
    monkeypatch.setattr(dispatcher, "MAX_DELAY", max_delay)
    go_on = threading.Event()
    listen(lambda event: event.outcome == "lost" and go_on.wait())
    try:
        for number in range(ALWAYS_KEPT + 20):
            (lock := Lock(memory, str(number))).acquire()
            memory.revoke(str(number))
            assert not lock.held
        wait_until("it is logged", lambda: not dropped or "events were dropped: " in caplog.text)
        close(memory)
        assert f"lock events may be dropped: {1044 - dropped} are" in caplog.text
    finally:
        go_on.set()
    wait_until("the thread ends", lambda: THREAD_NAME not in str(threading.enumerate()))
    assert sum(event.outcome == "lost" for event in heard.events) == 1044 - dropped
    assert caplog.text.count("lock events were dropped") == bool(dropped)


@pytest.mark.parametrize("way", ["block", "several", "renewed", "timed"])
def test_revoke_returns_after_its_event(memory, heard, way):
    acquire = WAYS[way](memory)
    acquire()
    memory.revoke("k")
    assert heard.summary() == ["k granted", "k lost"]


def test_revoke_does_not_need_the_event_loop_of_the_holder(memory, heard):
    async def main():
        await (lock := AsyncLock(memory, "k")).acquire()
        (thread := threading.Thread(target=memory.revoke, args=["k"])).start()
        thread.join()
        assert heard.summary() == ["k granted", "k lost"]
        assert not await lock.release()

    asyncio.run(main())
    assert len(heard.events) == 2


def test_a_listener_that_would_never_run_is_refused(memory, listen, caplog):
    async def coroutine(_event):
        pass

    def generator(_event):
        yield

    class Callable:
        __call__ = coroutine

    for listener in coroutine, functools.partial(coroutine), generator, Callable(), None:
        with pytest.raises(TypeError, match="listener"):
            add_listener(listener)
    listen(lambda event: coroutine(event))
    with Lock(memory, "k"):
        assert "a lock listener failed: TypeError: a listener is never awaited" in caplog.text


def test_a_remover_ends_only_its_own_registration(memory, heard):
    remove = add_listener(heard)
    remove()
    remove()
    with Lock(memory, "k"):
        assert heard.summary() == ["k granted"]


def run_python(*arguments):
    return subprocess.run(
        # A fork while another thread is logging would leave the child's buffered stderr locked.
        [sys.executable, "-u", *arguments],
        env=os.environ | {"PYTHONPATH": str(PACKAGE)},
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )


def test_each_process_delivers_its_own_events_before_it_exits():
    done = run_python(PACKAGE / "tests/programs/events_at_exit.py", "0.02")
    assert done.stdout.splitlines() == ["child c lost", "parent a lost", "parent b lost"]


def test_a_blocked_listener_does_not_prevent_the_exit():
    done = run_python(PACKAGE / "tests/programs/events_at_exit.py", "600")
    assert "lock events were dropped: 2 were still pending at the exit" in done.stderr


def test_the_reference_shows_how_a_thread_hears_of_a_loss(memory):
    def revoke():
        wait_until("it is held", memory.held_keys)
        memory.revoke("leader")

    names = {"Lock": Lock, "client": memory}
    threading.Thread(target=revoke).start()
    try:
        with pytest.raises(LockLost):
            exec(example("REFERENCE.md", "lost.set()").replace("=0.1", "=60"), names)
    finally:
        names["remove"]()
    assert names["lost"].is_set()


def test_the_readme_shows_waits_in_opentelemetry(client, monkeypatch):
    from opentelemetry import metrics, trace
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import InMemoryMetricReader
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    monkeypatch.delenv("OTEL_SDK_DISABLED", raising=False)
    exporter, reader, provider = InMemorySpanExporter(), InMemoryMetricReader(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # Patch the getters, because OpenTelemetry's global providers can be set only once in a process.
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)
    monkeypatch.setattr(metrics, "get_meter", MeterProvider([reader]).get_meter)
    exec(example("README.md", "opentelemetry"), names := {})
    try:
        with names["tracer"].start_as_current_span("request"):
            for key in "abc":
                with Lock(client, key):
                    assert not Lock(client, key).try_acquire(wait=0.05)
    finally:
        names["remove_listener"]()

    *waits, request = exporter.get_finished_spans()
    assert [span.attributes["key"] for span in waits] == list("aabbcc")
    assert {span.parent.span_id for span in waits} == {request.context.span_id}
    assert all(span.end_time - span.start_time >= 0.05e9 for span in waits[1::2])
    [counter] = reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
    counts = {point.attributes["outcome"]: point.value for point in counter.data.data_points}
    assert counts == {"granted": 3, "busy": 3, "released": 3}


def test_all_keys_are_released_before_a_listener_hears_of_one(server, listen):
    class Patched(redis.Redis):
        """With this client the keys are released one by one, on the caller's thread."""

        def execute_command(self, *words, **options):
            return super().execute_command(*words, **options)

    held = []
    listen(lambda _: held.append(server.call("EXISTS", "a", "b")))
    with MultiLock(Patched(port=server.port), ["a", "b"]):
        pass
    assert held == [1, 2, 0, 0]
