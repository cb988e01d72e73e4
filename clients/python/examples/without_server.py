"""A unit test of code that has one client for its locks and its data."""

import redis
from fakeredis import FakeRedis  # type: ignore[import-not-found, unused-ignore]

from redis_lock_client import Lock, LockClient
from redis_lock_client.testing import MemoryServer


def ship(client: redis.Redis) -> None:
    with Lock(client, "order:17"):
        client.set("order:17:state", "shipped")


def is_being_shipped(client: LockClient) -> bool:
    return Lock(client, "order:17").inspect().locked


def test_ship() -> None:
    client = MemoryServer(FakeRedis())
    ship(client)
    assert client.get("order:17:state") == b"shipped"
    assert not is_being_shipped(client)
