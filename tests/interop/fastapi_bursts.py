"""The advice of clients/python/REFERENCE.md under a burst of requests for one key.

Each test runs the page's code in a real uvicorn worker. The key is held until the whole burst has
arrived, so that the waiters fill every pool that they can.
"""

import http.client
import os
import pathlib
import re
import socket
import sys
import tempfile
import unittest
import uuid
from contextlib import closing, suppress

import redis

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tools"))
from testkit import TIMEOUT_S, Process, free_port, wait_until  # noqa: E402

HOST, PORT = "127.0.0.1", int(os.environ["REDIS_PORT"])
BURST = 150
# Far longer than a worker with a free thread needs for a reply.
HANG_S = 3
client = redis.Redis(HOST, PORT)


def example(start: str) -> str:
    page = (ROOT / "clients/python/REFERENCE.md").read_text()
    (code,) = re.findall(rf"```python\n({re.escape(start)}.*?)```", page, re.DOTALL)
    return str(code).replace("Redis()", f"Redis(port={PORT})")


DEPENDENCY = example("from fastapi")

HEAD = f"""
import time, redis, redis.asyncio
from redis_lock_client import AsyncLock, Lock

client = redis.Redis(port={PORT})

def rows(item):
    # Two holders at once would lose an update.
    count = int(client.get(item) or 0)
    yield "row"
    time.sleep(0.001)
    client.set(item, count + 1)
"""

TAIL = """
@app.get("/health")
def health():
    pass

async def counted(scope, receive, send):
    if scope["type"] == "http":
        client.incr(ARRIVED)
    await app(scope, receive, send)
"""

OTHER_ROUTE = """
@app.get("/other/{item}")
async def other(item: str):
    async with AsyncLock(async_client, f"lock:{item}"):
        await async_client.incr(item)
"""

GENERATOR = """
@app.get("/generator/{item}")
def generator(item: str):
    async def chunks():
        async with AsyncLock(async_client, f"lock:{item}", hold_at_most=60):
            count = int(await async_client.get(item) or 0)
            yield "row"
            await async_client.set(item, count + 1)

    return StreamingResponse(chunks())
"""

SHOP = """
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

engine = create_engine("sqlite:///shop.db")

class Base(DeclarativeBase):
    pass

class Stock(Base):
    __tablename__ = "stock"
    item: Mapped[str] = mapped_column(primary_key=True)
    remaining: Mapped[int]

Base.metadata.create_all(engine)
with Session(engine) as first, first.begin():
    first.add(Stock(item=ITEM, remaining=1000))

def get_session():
    with Session(engine) as session:
        yield session

@app.get("/sell/{way}/{item}")
def sell(way: str, item: str, session=Depends(get_session)):
    if way != "no-query":
        session.get(Stock, "the user")
    if way == "query-and-commit":
        session.commit()
    sell_one(session, item)

@app.get("/remaining")
def remaining(session=Depends(get_session)):
    return session.get(Stock, ITEM).remaining

@app.get("/connections-in-use")
async def connections_in_use():
    return engine.pool.checkedout()
"""
# SQLAlchemy's default pool, with its overflow.
POOL_SIZE = 15


class Bursts(unittest.TestCase):
    def start_worker(self, code: str, prefix: str = "lock") -> None:
        self.item, self.port = str(uuid.uuid4()), free_port()
        self.key, self.arrived = f"{prefix}:{self.item}", f"arrived:{self.item}"
        self.addCleanup(client.delete, self.item, self.arrived)
        self.addCleanup(self.delete_lock)
        home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        names = f"ITEM, ARRIVED = {self.item!r}, {self.arrived!r}"
        (home / "app.py").write_text("\n".join([names, HEAD, code, TAIL]))
        command = [sys.executable, "-m", "uvicorn", "app:counted", "--port", self.port]
        worker = Process(command, home, {"PYTHONPATH": str(ROOT / "clients/python")})
        self.addCleanup(worker.stop)
        worker.wait_until_ready(self.is_listening)

    def is_listening(self) -> bool:
        with suppress(ConnectionError), socket.create_connection((HOST, self.port)):
            return True
        return False

    def delete_lock(self) -> None:
        """Also drains the queue, since a stopped worker's waiters would be granted the lock."""

        def is_gone() -> bool:
            client.delete(self.key)
            waiters = client.execute_command("LOCK.QUEUE", self.key)
            return not waiters and not client.exists(self.key)

        wait_until("the lock has no waiter", is_gone)

    def send(self, path: str, timeout: float = TIMEOUT_S) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(HOST, self.port, timeout)
        self.enterContext(closing(connection))
        connection.request("GET", path)
        return connection

    def get(self, path: str, timeout: float = TIMEOUT_S) -> bytes:
        return self.send(path, timeout).getresponse().read()

    def queue_burst(self, *routes: str) -> list[http.client.HTTPConnection]:
        assert client.execute_command("LOCK.ACQUIRE", self.key, "test", 600_000)
        requests = [self.send(f"/{routes[n % len(routes)]}/{self.item}") for n in range(BURST)]
        wait_until("the burst has arrived", lambda: int(client.get(self.arrived) or 0) == BURST)
        return requests

    def release(self) -> None:
        assert client.execute_command("LOCK.RELEASE", self.key, "test") == 1

    def assert_all_served(self, requests: list[http.client.HTTPConnection]) -> None:
        for request in requests:
            response = request.getresponse()
            assert response.status == http.client.OK, response.read()
            response.read()
        wait_until("the lock is free", lambda: not client.exists(self.key))

    def check_burst(self, code: str, *routes: str) -> None:
        self.start_worker(code)
        requests = self.queue_burst(*routes)
        assert self.get("/health") == b"null"
        self.release()
        self.assert_all_served(requests)
        assert int(client.get(self.item) or 0) == BURST

    def test_async_dependency_serves_a_burst(self) -> None:
        self.check_burst(DEPENDENCY, "export")

    def test_async_dependency_serves_a_burst_beside_another_route_with_async_lock(self) -> None:
        self.check_burst(DEPENDENCY + OTHER_ROUTE, "export", "other")

    def test_async_generator_with_a_maximum_hold_serves_a_burst(self) -> None:
        self.check_burst(DEPENDENCY + GENERATOR, "generator")

    def test_def_dependency_hangs_the_worker(self) -> None:
        code = DEPENDENCY.replace("async def", "def")
        self.start_worker(code.replace("async with AsyncLock(async_client", "with Lock(client"))
        self.queue_burst("export")
        self.release()
        wait_until("a request holds the lock", lambda: client.exists(self.key))
        with self.assertRaises(TimeoutError):
            self.get("/health", HANG_S)
        assert client.get(self.item) is None

    def start_shop(self) -> None:
        # The page's wait would end while a busy machine is still sending the burst.
        sell_one = example("@Lock(client, lambda session").replace("wait=5", f"wait={TIMEOUT_S}")
        self.start_worker(DEPENDENCY + sell_one + SHOP, "stock")

    def test_waiters_that_have_committed_leave_sqlalchemys_pool_to_the_holder(self) -> None:
        self.start_shop()
        requests = self.queue_burst("sell/no-query", "sell/query-and-commit")
        wait_until("no waiter has a connection", lambda: self.get("/connections-in-use") == b"0")
        self.release()
        self.assert_all_served(requests)
        assert int(self.get("/remaining")) == 1000 - BURST

    def test_waiters_that_have_queried_empty_sqlalchemys_pool(self) -> None:
        self.start_shop()
        self.queue_burst("sell/query")
        wait_until("the pool is empty", lambda: int(self.get("/connections-in-use")) == POOL_SIZE)


unittest.main()
