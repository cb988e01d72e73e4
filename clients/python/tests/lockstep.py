"""Runs blocking locks under the fake clock, on real threads that take turns with the event loop.

Only the parts that block are replaced: events, timers, the pool of workers, the socket and
`select.poll`.
"""

import asyncio
import contextlib
import errno
import queue
import threading

import redis
from streams import Stream

from redis_lock_client import Lock, MultiLock
from redis_lock_client._runtime.threads import ThreadRuntime, run

# A thread that keeps its turn for this many real seconds is blocked on something that was not
# replaced.
STUCK = 30


class Turns(threading.Thread):
    """A thread that runs only while the event loop waits for it."""

    def __init__(self, function):
        super().__init__(daemon=True)
        self.function = function
        self.to_loop, self.to_thread = queue.SimpleQueue(), queue.SimpleQueue()
        self.result = self.error = None

    def run(self):
        try:
            self.result = self.function()
        except BaseException as error:
            self.error = error
        self.to_loop.put(None)


async def in_thread(function, *arguments):
    """Runs a function on a `Turns` thread.

    A cancellation is raised where the thread blocks, like a signal handler's exception.
    """
    thread = Turns(lambda: function(*arguments))
    thread.start()
    while work := thread.to_loop.get(timeout=STUCK):
        try:
            await work
        except (Exception, asyncio.CancelledError) as error:
            thread.to_thread.put(error)
        else:
            thread.to_thread.put(None)
    thread.join()
    if thread.error:
        raise thread.error
    return thread.result


def on_loop(work):
    """Blocks a thread of `in_thread` until the loop has run a coroutine."""
    thread = threading.current_thread()
    thread.to_loop.put(work)
    if error := thread.to_thread.get():
        raise error


async def wait_for(event, seconds):
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


class Event(asyncio.Event):
    def block(self, seconds):
        if not self.is_set() and seconds > 0:
            on_loop(wait_for(self, seconds))


class RuntimeEvent:
    def __init__(self):
        self._event = Event()
        self.set = self._event.set

    async def wait(self, seconds):
        self._event.block(seconds)
        self._event.clear()


def lock_classes(loop):
    """Returns subclasses of `Lock` and `MultiLock` that use the clock of a `FakeTimeLoop`."""

    class FakeTimeRuntime(ThreadRuntime):
        now = staticmethod(loop.now)
        call_later = staticmethod(loop.call_later)
        event = RuntimeEvent

        @staticmethod
        def domain():
            return loop

        def start(self, job):
            loop.create_task(in_thread(lambda: run(job())))

    class FakeTimeLock(Lock):
        _runtime = FakeTimeRuntime

    class FakeTimeMultiLock(MultiLock):
        _lock_class = FakeTimeLock

    return FakeTimeLock, FakeTimeMultiLock


class Socket(asyncio.Protocol):
    # The package's direct path accepts only sockets of the standard library, so pose as one.
    __module__ = "socket"

    def __init__(self, on_command, timeout):
        self.readable = Event()
        self._stream = Stream(self, on_command)
        self._timeout = timeout
        self._received = b""
        self._has_ended = False

    def data_received(self, data):
        self._received += data
        self.readable.set()

    def connection_lost(self, exc):
        self._has_ended = True
        self.readable.set()

    def settimeout(self, seconds):
        self._timeout = seconds

    def sendall(self, data):
        async def write():
            self._stream.write(data)

        if not self._has_ended:
            on_loop(write())

    def recv(self, size):
        self.readable.block(self._timeout)
        if not self.readable.is_set():
            raise TimeoutError if self._timeout else BlockingIOError(errno.EAGAIN, "no data")
        data, self._received = self._received[:size], self._received[size:]
        if not self._received and not self._has_ended:
            self.readable.clear()
        return data

    def shutdown(self, how):
        self._has_ended = True

    def close(self):
        self._has_ended = True


class Poll:
    """A replacement for `select.poll` that works with the fake socket."""

    def register(self, socket, events):
        self._socket = socket

    def poll(self, ms):
        self._socket.readable.block(ms / 1000)


def blocking_client(on_command):
    """Returns a blocking client that calls `on_command` with the stream, the words and a future for
    the reply.
    """

    class Scripted(redis.Connection):
        def _connect(self):
            return Socket(on_command, self.socket_timeout)

    return redis.Redis(connection_pool=redis.ConnectionPool(connection_class=Scripted))
