"""Tests that the package neither misuses the application's connection nor runs its files."""

import asyncio
import os
import pathlib
import subprocess
import sys
import threading

import pytest
import redis
import redis.asyncio
import valkey

from redis_lock_client import AsyncLock, Lock, LockBusy, LockLost
from testkit import wait_until

PACKAGE = pathlib.Path(__file__).parents[1]


class Prefixing(valkey.Valkey):
    def execute_command(self, name, key, *arguments, **options):
        key = key if name == "SELECT" else "shop:" + key
        return super().execute_command(name, key, *arguments, **options)


def single(kind, server):
    """Returns a single-connection client in database 3, and the set of threads that use its
    connection.
    """
    client, threads = kind(port=server.port, single_connection_client=True), set()
    client.execute_command("SELECT", 3)
    send = client.connection.send_packed_command

    def record(*arguments, **options):
        threads.add(threading.current_thread())
        return send(*arguments, **options)

    client.connection.send_packed_command = record
    return client, threads


@pytest.mark.parametrize("kind", [redis.Redis, valkey.Valkey, Prefixing])
def test_a_single_connection_is_renewed_in_its_database(server, kind):
    key = "shop:k" if kind is Prefixing else "k"
    server.call("RPUSH", key, "the same key in another database")
    client, threads = single(kind, server)
    with Lock(client, "k", ttl=3):
        granted = client.pexpiretime("k")
        wait_until("the lease is renewed", lambda: client.pexpiretime("k") > granted > 0)
        assert redis.Redis(port=server.port, db=3).exists(key)
    # Workers may use the connection only with redis-py's client, which guards it with a mutex.
    assert (threads == {threading.current_thread()}) == (kind is not redis.Redis)


def test_a_single_connection_takes_two_commands_and_notices_a_loss(server):
    client, _ = single(valkey.Valkey, server)
    server.call("CONFIG", "RESETSTAT")
    with Lock(client, "k"):
        pass
    commands = set(server.info("commandstats")) - {"cmdstat_config|resetstat"}
    assert {name.lower() for name in commands} == {"cmdstat_lock.acquire", "cmdstat_lock.release"}
    with pytest.raises(LockLost), Lock(client, "k", ttl=6) as lock:
        client.delete("k")
        wait_until("a renewal finds the lock gone", lambda: not lock.held, 5)


def test_a_single_connection_gives_up_its_place_on_the_callers_thread(server):
    client, threads = single(valkey.Valkey, server)
    other = redis.Redis(port=server.port, db=3)
    execute = client.connection.read_response

    def interrupt_in_queue(*arguments, **options):
        if (reply := execute(*arguments, **options)) == 0:
            raise KeyboardInterrupt
        return reply

    with Lock(other, "k") as holder:
        with pytest.raises(LockBusy):
            Lock(client, "k", wait=0.1).acquire()
        client.connection.read_response = interrupt_in_queue
        with pytest.raises(KeyboardInterrupt):
            Lock(client, "k").acquire()
        assert holder.inspect().waiters == 0
    assert threads == {threading.current_thread()}


def test_a_stall_leaves_an_asyncio_connection_in_its_database(server):
    async def main():
        settings = {"single_connection_client": True, "socket_timeout": None}
        async with redis.asyncio.Redis(port=server.port, **settings) as client:
            await client.execute_command("SELECT", 3)
            server.call("CLIENT", "PAUSE", 3000, "WRITE")
            async with AsyncLock(client, "k"):
                assert list(server.info("keyspace")) == ["db3"]

    asyncio.run(main())


@pytest.mark.parametrize("file", ["valkey/valkey.conf", "valkey/__init__.py", "valkey.py"])
def test_a_file_or_folder_named_valkey_is_not_run(tmp_path, file):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text("raise SystemExit('the file was run')\n")
    # `-S` hides site-packages, so that the real valkey-py is not found.
    done = subprocess.run(
        [sys.executable, "-S", "-c", "import redis_lock_client"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(PACKAGE)},
        capture_output=True,
        timeout=60,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, b"")
