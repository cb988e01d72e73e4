"""Tests of `hold_at_most` that are specific to Python.

The lease table and the scenarios cover the rest.
"""

import asyncio

import pytest

from redis_lock_client import AsyncLock, Lock, LockError, LockLost
from redis_lock_client.testing import MemoryServer


def test_work_that_hangs_is_cancelled_and_a_reentry_moves_no_limit():
    async def main():
        memory = MemoryServer()
        outer, inner = (AsyncLock(memory, "k", hold_at_most=s, reentrant=True) for s in (0.5, 600))
        async with outer, inner:
            await asyncio.sleep(20)
            pytest.fail("the work went on")

    with pytest.raises(LockLost):
        asyncio.run(main())


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"hold_at_most": 0}, ValueError),
        ({"hold_at_most": "soon"}, TypeError),
        ({"hold_at_most": 5, "renew": False}, ValueError),
        ({"hold_at_most": 5, "hold_at_least": 6}, ValueError),
    ],
)
def test_what_makes_no_sense_is_refused(settings, error):
    with pytest.raises(error, match="hold_at_most"):
        Lock(MemoryServer(), "k", **settings)


def test_an_export_is_refused_and_keeps_the_lock():
    with Lock(MemoryServer(), "k", hold_at_most=60) as lock:
        with pytest.raises(LockError, match="hold_at_most"):
            lock.export()
        assert lock.held
