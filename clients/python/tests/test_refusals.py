"""Servers that refuse a command, or a step of a connection's set-up."""

import asyncio

import pytest
import redis
import redis.asyncio
from scripted import FakeTimeLock, run_with_fake_time, scripted_client
from streams import ErrorReply, streamed_client

from redis_lock_client import AsyncLock, Lock
from testkit import wait_until


def test_an_unknown_command_in_lower_case_names_the_module():
    error = redis.ResponseError("unknown command 'lock.acquire', with args beginning with: k")
    client = scripted_client(lambda _connection, _words, reply: reply.set_result(error))
    with pytest.raises(redis.ResponseError, match="module is not loaded") as raised:
        run_with_fake_time(FakeTimeLock(client, "k").acquire())
    assert "fake" not in str(raised.value)


def test_a_refused_key_check_is_remembered_across_event_loops():
    checks = []

    def on_command(_connection, words, reply):
        if words[0] == "LOCK.INFO":
            checks.append(words[1])
        reply.set_result(0 if words[0] == "LOCK.ACQUIRE" else ErrorReply("NOPERM no permissions"))

    client = streamed_client(on_command, is_direct=False)
    for key in "a", "b":
        assert not run_with_fake_time(FakeTimeLock(client, key, wait=3).try_acquire())
    assert checks == ["a"]


@pytest.mark.parametrize("options", [{"db": 99}, {"username": "nobody", "password": "wrong"}])
def test_a_failed_set_up_closes_its_connection(server, options):
    before = server.info("clients")["connected_clients"]

    def is_closed():
        return server.info("clients")["connected_clients"] == before

    async def main():
        with pytest.raises(redis.RedisError):
            Lock(redis.Redis(port=server.port, **options), "k").acquire()
        with pytest.raises(redis.RedisError):
            await AsyncLock(redis.asyncio.Redis(port=server.port, **options), "k").acquire()
        await asyncio.to_thread(wait_until, "both are closed", is_closed)

    asyncio.run(main())
