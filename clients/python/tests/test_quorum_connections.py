"""Tests which requests get a coordinator's connections, on a fake clock."""

import asyncio

from scripted import FakeTimeLock, run_with_fake_time, scripted_client

from redis_lock_client import Quorum

REPLIES = {"LOCK.QACQUIRE": [7, 5900], "LOCK.QRENEW": 5900, "LOCK.QRELEASE": 1}


class Coordinator:
    """A fake coordinator that answers after a delay, and records the peak number of concurrent
    acquisitions.
    """

    def __init__(self, delay):
        self.delay = delay
        self.pending = {}
        self.connections = set()
        self.most_acquisitions = 0
        self.quorum = Quorum([scripted_client(self.on_command)])

    def on_command(self, connection, words, reply):
        self.connections.add(connection)
        # Detect pipelining: a second request would wait behind the first, which blocks the
        # connection.
        self.pending[connection] = "pipelined" if connection in self.pending else words[0]
        count = list(self.pending.values()).count("LOCK.QACQUIRE")
        self.most_acquisitions = max(self.most_acquisitions, count)
        asyncio.get_running_loop().call_later(self.delay, self.answer, connection, reply)

    def answer(self, connection, reply):
        reply.set_result(REPLIES[self.pending.pop(connection)])


def test_a_thousand_locks_are_kept_at_40_ms_per_request(caplog):
    async def main():
        coordinator = Coordinator(0.04)
        locks = [FakeTimeLock(coordinator.quorum, str(key), ttl=6) for key in range(1000)]
        await asyncio.gather(*(lock.acquire() for lock in locks))
        await asyncio.sleep(7)
        assert all(await asyncio.gather(*(lock.release() for lock in locks)))
        assert (len(coordinator.connections), coordinator.most_acquisitions) == (64, 48)

    run_with_fake_time(main())
    assert "falling behind" not in caplog.text


def test_renewals_and_releases_pass_waiting_acquisitions():
    async def main():
        loop, coordinator = asyncio.get_running_loop(), Coordinator(0.5)
        lock = FakeTimeLock(coordinator.quorum, "k", ttl=6)
        await lock.acquire()
        others = [FakeTimeLock(coordinator.quorum, str(key), renew=False) for key in range(1000)]
        acquiring = asyncio.gather(*(each.acquire() for each in others))
        await asyncio.sleep(7)
        started = loop.time()
        assert await lock.release()
        assert loop.time() - started < 0.51 and not acquiring.done()
        await acquiring

    run_with_fake_time(main())
