"""A blocking reentrant lock belongs to its thread, but admits only one of its tasks at a time."""

import asyncio

import pytest

from redis_lock_client import Deadlock, Lock

REFUSAL = "held across an await by another task"


@pytest.fixture
def lock(client):
    return lambda **options: Lock(client, "k", reentrant=True, **options)


async def helper(lock, pauses=True):
    with lock:
        if pauses:
            await asyncio.sleep(0)


@pytest.mark.parametrize("options", [{}, {"limit": 2}])
def test_tasks_under_a_holder_do_not_overlap(server, lock, options):
    async def five():
        helpers = (helper(lock(**options)) for _ in range(5))
        first, *others = await asyncio.gather(*helpers, return_exceptions=True)
        assert first is None
        assert all(isinstance(each, Deadlock) and REFUSAL in str(each) for each in others)

    async def holder():
        with lock(**options):
            await five()

    asyncio.run(holder())
    with lock(**options):
        asyncio.run(five())
    assert not server.call("EXISTS", "k")


def test_a_task_in_the_background_does_not_enter_its_creators_lock(lock):
    async def main():
        with lock():
            task = asyncio.create_task(helper(lock(), pauses=False))
            await asyncio.sleep(0)
        with pytest.raises(Deadlock, match=REFUSAL):
            await task

    asyncio.run(main())


def test_a_holder_may_await_one_task_at_a_time(lock):
    async def main():
        with lock():
            await helper(lock())
            await asyncio.create_task(helper(lock()))
            await asyncio.shield(helper(lock()))
            await asyncio.wait_for(helper(lock()), 60)
            [task], _ = await asyncio.wait([asyncio.create_task(helper(lock()))])
            task.result()

    asyncio.run(main())
    with lock():
        asyncio.run(main())


def test_a_holder_may_gather_helpers_that_do_not_pause(lock):
    async def middle():
        await asyncio.gather(helper(lock(), False), helper(lock(), False))

    async def main():
        with lock():
            await asyncio.gather(middle(), helper(lock(), False))
            async with asyncio.TaskGroup() as group:
                for _ in range(2):
                    group.create_task(helper(lock(), False))

    asyncio.run(main())


def test_a_holder_may_await_an_eager_task(lock):
    async def main():
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        with lock():
            await asyncio.create_task(helper(lock()))
            await asyncio.gather(helper(lock(), False), helper(lock(), False))

    asyncio.run(main())


def test_readers_may_overlap(lock):
    async def main():
        with lock(shared=True):
            await asyncio.gather(helper(lock(shared=True)), helper(lock(shared=True)))

    asyncio.run(main())


def test_a_task_that_has_ended_is_no_rival(lock):
    held = lock()

    async def set_up():
        held.acquire()

    with asyncio.Runner() as runner:
        runner.run(set_up())
        runner.run(helper(lock()))
    assert held.release()
