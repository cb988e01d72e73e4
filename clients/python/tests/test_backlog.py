"""Tests the warning that renewals fall behind, on a fake clock."""

import asyncio

import pytest
from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client._protocol.constants import IN_FLIGHT

BEHIND = "renewals are falling behind, locks may be lost: "


def hold_through(locks, delay_at):
    """Holds locks with a ttl of 6 s past their first renewal. Returns whether all were kept."""

    async def main():
        loop = asyncio.get_running_loop()
        start = loop.time()

        def answer(_connection, words, reply):
            delay = delay_at(loop.time() - start) if words[0] == "LOCK.RENEW" else 0
            loop.call_later(delay, reply.set_result, 1)

        client = scripted_client(answer)
        held = [FakeTimeLock(client, str(number), ttl=6, wait=0) for number in range(locks)]
        for lock in held:
            await lock.acquire()
        await asyncio.sleep(5.9)
        return all(lock.held for lock in held)

    return run_with_fake_time(main())


def test_a_slow_link_is_logged_once_and_before_a_loss(caplog):
    assert hold_through(4 * IN_FLIGHT, lambda _: 0.6)
    assert caplog.text.count(BEHIND) == 1


@pytest.mark.parametrize("stall_from", [0, 1.85], ids=["before the queue", "within it"])
def test_a_stall_that_no_request_times_out_in_is_not_logged(caplog, stall_from):
    assert hold_through(4 * IN_FLIGHT, lambda now: 3.6 - now if stall_from <= now < 3.5 else 0.11)
    assert BEHIND not in caplog.text
