"""The recipe of docs/reference/migrating.md that releases or extends a lock by its owner's name."""

import asyncio
import os
import pathlib
import subprocess
import sys
import time
import unittest
import uuid
from typing import Any

import redis
import redis.asyncio

PACKAGE = pathlib.Path(__file__).resolve().parents[2] / "clients/python"
sys.path.append(str(PACKAGE))
from redis_lock_client import AsyncLock, Deadlock, Lock, LockBusy  # noqa: E402

KIND = redis.RedisCluster if "REDIS_CLUSTER" in os.environ else redis.Redis
client = KIND(host="127.0.0.1", port=int(os.environ["REDIS_PORT"]))


def release(key: str, owner: str) -> bool:
    """Releases all holds and permits of `owner`. Returns whether it had any."""
    lock = Lock(client, key)
    for grant in lock.inspect().grants:
        if grant.owner == owner:
            return lock.force_release(grant)
    # `inspect` lists only the first 100 holders.
    return bool(client.execute_command("LOCK.RELEASE", key, owner) == 1)


def extend(key: str, owner: str, seconds: float) -> bool:
    """Makes the lease end `seconds` from now. Returns whether `owner` holds the lock."""
    return bool(client.execute_command("LOCK.RENEW", key, owner, round(seconds * 1000)) == 1)


def in_another_process(key: str, owner: str, code: str) -> None:
    start = f"""
import redis
from redis_lock_client import Lock
client = redis.{KIND.__name__}(host="127.0.0.1", port={os.environ["REDIS_PORT"]})
key, owner = {key!r}, {owner!r}
"""
    environment = os.environ | {"PYTHONPATH": str(PACKAGE)}
    subprocess.run([sys.executable, "-c", start + code], env=environment, timeout=60, check=True)


def acquisition(settings: str = "") -> str:
    return f"Lock(client, key, owner=owner, ttl=60, renew=False, {settings}).acquire()\n"


class ByOwner(unittest.TestCase):
    def setUp(self) -> None:
        self.key, self.owner = f"lock:{uuid.uuid4()}", uuid.uuid4().hex
        self.addCleanup(client.delete, self.key)

    def seconds_left(self, owner: str) -> float:
        info = client.execute_command("LOCK.INFO", self.key, "COUNT", 1000)
        grants = fields_of(info)[b"grants"]
        left = {grant[b"owner"]: grant[b"ttl"] for grant in map(fields_of, grants)}
        return float(left.get(owner.encode(), 0) / 1000)

    def check_recipe(self, code: str) -> None:
        key, owner = self.key, self.owner
        in_another_process(key, owner, code)
        assert not extend(key, "stranger", 600)
        assert not release(key, "stranger")
        assert 0 < self.seconds_left(owner) <= 60
        assert extend(key, owner, 600)
        assert 60 < self.seconds_left(owner) <= 600
        assert release(key, owner)
        assert not self.seconds_left(owner)
        assert not extend(key, owner, 600)
        assert not release(key, owner)

    def test_exclusive_lock(self) -> None:
        self.check_recipe(acquisition())
        assert not client.exists(self.key)

    def test_lock_that_the_library_has_reentered(self) -> None:
        self.check_recipe(
            "lock = Lock(client, key, owner=owner, ttl=60, renew=False, reentrant=True)\n"
            "lock.acquire(), lock.acquire()"
        )

    def test_lock_that_the_server_has_reentered(self) -> None:
        self.check_recipe('client.execute_command("LOCK.RACQUIRE", key, owner, 60_000)\n' * 3)

    def test_lock_of_an_old_client(self) -> None:
        self.check_recipe("client.lock(key, timeout=60).acquire(token=owner)")

    def test_shared_lock_with_more_readers_than_inspect_lists(self) -> None:
        for reader in range(150):
            client.execute_command("LOCK.ACQUIRE", self.key, reader, 300_000, "SHARED")
        self.check_recipe(acquisition("shared=True"))
        listed = {grant.owner for grant in Lock(client, self.key).inspect().grants}
        unlisted = {str(reader) for reader in range(150)} - listed
        assert release(self.key, unlisted.pop())
        assert fields_of(client.execute_command("LOCK.INFO", self.key))[b"holders"] == 149

    def test_semaphore_with_several_permits(self) -> None:
        with Lock(client, self.key, owner="other", limit=4):
            self.check_recipe(acquisition("limit=4, permits=3"))
            assert self.seconds_left("other") <= 30
            with Lock(client, self.key, limit=4, permits=3, wait=60):
                pass

    def test_holder_learns_of_the_release_at_its_own(self) -> None:
        lock = Lock(client, self.key, owner=self.owner, ttl=60, renew=False)
        lock.acquire()
        assert release(self.key, self.owner)
        assert lock.held
        assert not lock.release()

    def test_extension_outlasts_the_fixed_lease_that_the_holder_counts(self) -> None:
        lock = Lock(client, self.key, owner=self.owner, ttl=3, renew=False)
        lock.acquire()
        assert extend(self.key, self.owner, 600)
        while lock.held:
            time.sleep(0.01)
        assert self.seconds_left(self.owner) > 60

    def test_fixed_lease_after_a_wait_undoes_an_extension_unless_its_holder_extended(self) -> None:
        # The renewal needs the event loop, so it cannot overtake the blocking call of `extend`.
        async def acquire_after_a_wait(own_client: Any, owner: str) -> AsyncLock:
            lock = AsyncLock(own_client, self.key, owner=owner, ttl=20, renew=False, limit=3)
            with Lock(client, self.key, limit=3, permits=3 - len(observer.inspect().grants)):
                waiter = asyncio.create_task(lock.acquire())
                while not observer.inspect().waiters:
                    await asyncio.sleep(0.01)
            await waiter
            return lock

        async def main() -> None:
            kind = getattr(redis.asyncio, KIND.__name__)
            async with kind(host="127.0.0.1", port=int(os.environ["REDIS_PORT"])) as own_client:
                # The first wait opens the subscription, and may end without a notification.
                await (await acquire_after_a_wait(own_client, "first")).release()

                careful = await acquire_after_a_wait(own_client, "careful")
                await careful.extend(20)
                assert extend(self.key, "careful", 600)

                careless = await acquire_after_a_wait(own_client, "careless")
                assert extend(self.key, "careless", 600)
                while self.seconds_left("careless") > 20:
                    assert careless.held
                    await asyncio.sleep(0.01)
                # A renewal of the earlier grant would have been due by now.
                assert self.seconds_left("careful") > 60
                assert await careful.release()
                assert await careless.release()

        observer = Lock(client, self.key)
        asyncio.run(asyncio.wait_for(main(), 120))

    def test_restarted_process_waits_only_under_a_new_name(self) -> None:
        in_another_process(self.key, self.owner, acquisition())
        with self.assertRaises(Deadlock):
            Lock(client, self.key, owner=self.owner).acquire()
        with self.assertRaises(LockBusy) as caught:
            Lock(client, self.key, owner=f"{self.owner}:{uuid.uuid4()}", wait=0.1).acquire()
        assert not isinstance(caught.exception, Deadlock)


def fields_of(reply: Any) -> dict[bytes, Any]:
    """Reads a map of RESP2 or RESP3."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


unittest.main()
