"""What clients/python/REFERENCE.md says of a stream whose reader disconnects."""

import gc
import http.client
import os
import pathlib
import socket
import sys
import threading
import unittest
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import closing
from typing import Any

import fastapi  # type: ignore[import-not-found, unused-ignore]
import redis
import redis.asyncio
import uvicorn  # type: ignore[import-not-found, unused-ignore]

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "clients/python"), str(ROOT / "tools")]
from redis_lock_client import AsyncLock, Lock  # noqa: E402
from testkit import TIMEOUT_S, wait_until  # noqa: E402

HOST, PORT = "127.0.0.1", int(os.environ["REDIS_PORT"])
# This lease outlasts the tests, so only a release frees its lock.
LONG_TTL = 3600
client = redis.Redis(HOST, PORT)


def lines() -> Iterator[str]:
    while True:
        yield "line\n" * 1000


async def pass_on(request: object, call_next: Any) -> Any:
    return await call_next(request)


class Streams(unittest.TestCase):
    def setUp(self) -> None:
        self.key = f"lock:{uuid.uuid4()}"
        self.addCleanup(client.delete, self.key)
        # An idle service collects no garbage either.
        gc.disable()

    def read_and_disconnect(self, app: Any, generate: Callable[[], Iterator[str]]) -> None:
        """Leaves a stream that holds the lock, and waits until the request has ended."""
        app.get("/")(lambda: fastapi.responses.StreamingResponse(generate()))
        server = uvicorn.Server(uvicorn.Config(app, log_level="error"))
        listener = socket.create_server((HOST, 0))
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        self.addCleanup(thread.join, TIMEOUT_S)
        self.addCleanup(setattr, server, "should_exit", True)
        port = listener.getsockname()[1]
        with closing(http.client.HTTPConnection(HOST, port, TIMEOUT_S)) as reader:
            reader.request("GET", "/")
            assert reader.getresponse().readline() == b"line\n"
            assert client.exists(self.key)
        wait_until("the request has ended", lambda: not server.server_state.tasks)

    def locked_lines(self, **settings: Any) -> Iterator[str]:
        with Lock(client, self.key, **settings):
            yield from lines()

    def check_dependency(self, dependency: Callable[[], object]) -> None:
        for has_middleware in False, True:
            app = fastapi.FastAPI(dependencies=[fastapi.Depends(dependency)])
            if has_middleware:
                app.middleware("http")(pass_on)
            self.read_and_disconnect(app, lines)
            assert not client.exists(self.key)

    def test_lock_in_the_generator_is_renewed_until_a_garbage_collection(self) -> None:
        def is_freed_by_a_collection() -> bool:
            gc.collect()
            return not client.exists(self.key)

        self.read_and_disconnect(fastapi.FastAPI(), lambda: self.locked_lines(ttl=6))
        expiry = client.pexpiretime(self.key)
        wait_until("the expiry changes", lambda: client.pexpiretime(self.key) != expiry)
        assert client.exists(self.key)
        wait_until("the lock is free", is_freed_by_a_collection)

    def test_hold_at_most_frees_a_lock_in_the_generator(self) -> None:
        self.read_and_disconnect(fastapi.FastAPI(), lambda: self.locked_lines(hold_at_most=4))
        wait_until("the lock is free", lambda: not client.exists(self.key))

    def test_lock_in_a_dependency_is_released(self) -> None:
        def locked() -> Iterator[None]:
            with Lock(client, self.key, ttl=LONG_TTL):
                yield

        self.check_dependency(locked)

    def test_async_lock_in_a_dependency_is_released(self) -> None:
        async def locked() -> AsyncIterator[None]:
            async with AsyncLock(redis.asyncio.Redis(host=HOST, port=PORT), self.key, ttl=LONG_TTL):
                yield

        self.check_dependency(locked)


unittest.main()
