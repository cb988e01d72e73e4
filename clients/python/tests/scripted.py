"""An event loop with a fake clock, and a connection whose replies a test gives."""

import asyncio
import collections
import selectors

import redis.asyncio

from redis_lock_client import AsyncLock, AsyncMultiLock
from redis_lock_client._runtime.tasks import AsyncioRuntime


class FakeTimeLoop(asyncio.SelectorEventLoop):
    """An event loop that advances its clock instead of sleeping."""

    def __init__(self):
        loop = self
        self.clock = 1000.0
        # How many seconds `jump` has put the package's clock ahead of the loop's timers.
        self._lead = 0.0
        # A future that completes when nothing is left to run at the current time.
        self._idle = None

        class Selector(selectors.DefaultSelector):
            def select(self, timeout=None):
                if timeout != 0 and loop._idle:
                    loop._idle.set_result(None)
                    loop._idle = None
                else:
                    assert timeout is not None, "nothing is ever going to happen"
                    loop.clock += timeout
                return []

        super().__init__(Selector())

    def time(self):
        return self.clock

    def now(self):
        return self.clock + self._lead

    def jump(self, instant):
        self._lead = instant - self.clock

    def catch_up(self):
        self.clock, self._lead = self.now(), 0.0

    async def until_idle(self):
        self._idle = self.create_future()
        await self._idle


class FakeTimeRuntime(AsyncioRuntime):
    def now(self):
        return self._loop.now()

    @staticmethod
    def domain():
        # Return the loop itself: a new loop can reuse an old one's id, and each test needs a new
        # session.
        return asyncio.get_running_loop()


class FakeTimeLock(AsyncLock):
    _runtime = FakeTimeRuntime


class FakeTimeMultiLock(AsyncMultiLock):
    _lock_class = FakeTimeLock


def scripted_client(on_command):
    """Returns a client that calls `on_command` with the connection, the words and a future for the
    reply.
    """

    class Scripted(redis.asyncio.Connection):
        def __init__(self, **options):
            super().__init__(**options)
            self.replies = collections.deque()
            self._has_replies = asyncio.Event()

        async def connect(self):
            pass

        async def disconnect(self, nowait=False):
            pass

        def pack_commands(self, commands):
            return commands

        async def send_packed_command(self, commands):
            for command in commands:
                words = [
                    each.decode() if isinstance(each, bytes) else str(each) for each in command
                ]
                on_command(self, words, self.expect())

        def expect(self):
            self.replies.append(asyncio.get_running_loop().create_future())
            self._has_replies.set()
            return self.replies[-1]

        async def read_response(self, timeout=None):
            try:
                async with asyncio.timeout(timeout):
                    while not self.replies:
                        self._has_replies.clear()
                        await self._has_replies.wait()
                    reply = await asyncio.shield(self.replies[0])
            except TimeoutError:
                return None
            self.replies.popleft()
            if isinstance(reply, Exception):
                raise reply
            return reply

    pool = redis.asyncio.ConnectionPool(connection_class=Scripted)
    return redis.asyncio.Redis(connection_pool=pool)


def run_with_fake_time(main):
    with asyncio.Runner(loop_factory=FakeTimeLoop) as runner:
        try:
            return runner.run(main)
        finally:
            runner.run(end_background_work())


async def end_background_work():
    """Shuts the package down, and cancels its tasks, whose requests no script would answer any
    more.
    """
    await asyncio.get_running_loop().shutdown_asyncgens()
    while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
