"""Runs the lease table, whose format clients/conformance/README.md describes."""

import asyncio
import functools
import json
import math
import pathlib
import random
import re
import select
import threading
import types
from dataclasses import dataclass

import pytest
from lockstep import Poll, Turns, blocking_client, in_thread, lock_classes
from scripted import FakeTimeLock, FakeTimeMultiLock, run_with_fake_time
from streams import BROKEN, ErrorReply, streamed_client

from redis_lock_client import Deadlock, LockBusy, LockError, LockLost, QueueFull, Quorum
from redis_lock_client._adapter.direct import DirectSocket, DirectStream
from redis_lock_client._protocol import constants
from redis_lock_client._transport.lane import Loan

TABLE = json.loads((pathlib.Path(__file__).parents[2] / "conformance/leases.json").read_text())
TIMES = "ttl", "wait", "keep", "hold_at_least", "hold_at_most", "failover_timeout"
ERRORS = {Deadlock: "deadlock", LockBusy: "busy", QueueFull: "queue-full", LockLost: "lost"}
# The tolerance for rounding errors of floats, in seconds.
EPSILON = 1e-6


@dataclass
class Sent:
    text: str
    time: float
    reply: asyncio.Future
    coordinator: int


class Case:
    lock_class, multi_lock_class = FakeTimeLock, FakeTimeMultiLock

    def __init__(self, case, new_client):
        self.case = case
        self.loop = asyncio.get_running_loop()
        self.moments = {}
        self.ids = []
        self.rules = []
        self.untaken = []
        self.taken = {}
        self.calls = {}
        self.causes = {}
        self.subscriber = self.channel = self.lock = None
        self.is_told = False
        self.changed = asyncio.Event()
        clients = [
            new_client(functools.partial(self.on_command, number + 1))
            for number in range(case.get("coordinators", 1))
        ]
        self.client = Quorum(clients) if case.get("quorum") else clients[0]

    async def call(self, method, *arguments):
        return await method(*arguments)

    async def warm_up(self):
        """Prepares the direct path: one connection is idle for the caller, and another stays lent
        out.
        """
        self.rules = [{"request": ".*", "reply": 1}]
        lock = self.lock_class(self.client, "first")
        # Workers send the first round and open the connection. The second round marks the server as
        # near.
        for _ in range(2):
            await self.call(lock.acquire)
            await self.call(lock.release)
        self.rules, self.ids = [], []
        [lane] = lock._session().transport._own_lanes
        lane._loans.append(Loan(request=None, sender=None, direct=None, epoch=0))

    async def run(self):
        self.moments["start"] = self.loop.now()
        for step in TABLE["openings"].get(self.case.get("opening"), []) + self.case["steps"]:
            if "name" in step:
                self.moments[step["name"]] = self.loop.now()
            try:
                await getattr(self, "do_" + step["do"])(step, self.since(step))
            except AssertionError as error:
                error.add_note(f"in {step}, with {[each.text for each in self.untaken]} untaken")
                raise
            await self.loop.until_idle()
        assert [each.text for each in self.untaken] == []

    def since(self, step):
        start = self.moments[step["from"]] if "from" in step else self.loop.now()
        return lambda ms: start + ms / 1000

    def on_command(self, coordinator, connection, words, reply):
        if words[0] == "PING":
            reply.set_result([b"pong", b""])
        elif words[0] == "SUBSCRIBE" and self.case.get("subscription") == "refused":
            reply.set_result(ErrorReply("NOPERM no permissions to access a channel"))
        elif words[0] == "SUBSCRIBE":
            self.subscriber, self.channel = connection, words[1].encode()
            reply.set_result([b"subscribe", self.channel, 1])
        elif words[0] == "LOCK.INFO" and not self.case.get("info"):
            reply.set_result(TABLE["info"])
        else:
            text = re.sub("redis-lock:[0-9a-f]{32}", "channel", " ".join(words))
            text = re.sub("[0-9a-f]{32}", self.name_id, text)
            sent = Sent(text, self.loop.now(), reply, coordinator)
            for rule in self.rules:
                if re.fullmatch(rule["request"], sent.text):
                    return self.give(sent, rule)
            self.untaken.append(sent)
            self.changed.set()

    def name_id(self, match):
        if match[0] not in self.ids:
            self.ids.append(match[0])
        return f"id{self.ids.index(match[0]) + 1}"

    def give(self, sent, answer):
        if sent.reply.done():
            return
        if "reply" in answer:
            sent.reply.set_result(answer["reply"])
        elif "error" in answer:
            sent.reply.set_result(ErrorReply(answer["error"]))
        elif answer.get("broken"):
            sent.reply.set_result(BROKEN)

    async def pass_time(self, until, is_done=lambda: False):
        self.loop.catch_up()
        timer = self.loop.call_at(until + EPSILON, self.changed.set)
        while not is_done() and self.loop.now() < until:
            self.changed.clear()
            await self.changed.wait()
        timer.cancel()
        await self.loop.until_idle()

    async def acquire(self, _step):
        settings = {
            name: value / 1000 if name in TIMES else value
            for name, value in (TABLE["settings"] | self.case.get("settings", {})).items()
            if value is not None
        }
        self.is_told = False
        if keys := self.case.get("keys"):
            for name in "renew", "hold_at_least", "shared":
                del settings[name]
            self.lock = self.multi_lock_class(self.client, keys, owner="o", **settings)
        else:
            self.lock = self.lock_class(self.client, "k", owner="o", **settings)
        await self.call(self.lock.acquire)
        for lock in self.lock._locks if keys else [self.lock]:
            # Listen through `on_loss`, the callback by which `async with` cancels its work.
            lock._lease().on_loss = lambda: setattr(self, "is_told", True)
        tokens = [self.lock.tokens[key] for key in sorted(keys)] if keys else [self.lock.token]
        return " ".join(map(str, tokens))

    def is_held(self):
        """Returns whether the lock is held, and checks that `held` and `check()` agree."""
        try:
            self.lock.check()
        except LockError:
            assert not self.lock.held
            return False
        assert self.lock.held
        return True

    async def release(self, _step):
        return "held" if await self.call(self.lock.release) else "lost"

    async def extend(self, step):
        await self.call(self.lock.extend, step["ms"] / 1000)
        return "ok"

    async def outcome(self, step):
        try:
            return await getattr(self, step["call"])(step)
        except asyncio.CancelledError:
            return "cancelled"
        except Exception as error:
            self.causes[step["call"]] = messages_of(error)
            return next((name for kind, name in ERRORS.items() if isinstance(error, kind)), "error")
        finally:
            self.changed.set()

    async def do_call(self, step, _at):
        if step["call"] == "cancel":
            self.calls["acquire"].cancel()
        else:
            self.calls[step["call"]] = asyncio.create_task(self.outcome(step))

    async def do_request(self, step, at):
        await self.pass_time(at(step.get("max", 10)), lambda: self.untaken)
        assert self.untaken, "no request was sent"
        sent = self.taken[None] = self.taken[step.get("name")] = self.untaken.pop(0)
        assert re.fullmatch(step["request"], sent.text)
        assert at(step.get("min", 0)) - EPSILON <= sent.time <= at(step.get("max", 10)) + EPSILON
        assert sent.coordinator == step.get("coordinator", sent.coordinator)
        if "ends" in step:
            end = sent.time + int(sent.text.split()[3]) / 1000
            assert at(step["ends"]) - EPSILON <= end <= at(step["ends"] + 2)
        if "name" in step:
            self.moments[step["name"]] = sent.time

    async def do_answer(self, step, _at):
        self.give(self.taken[step.get("to")], step)

    async def do_rules(self, step, _at):
        self.rules = step["rules"]

    async def do_message(self, step, _at):
        text = re.sub(r"id(\d)", lambda match: self.ids[int(match[1]) - 1], step["text"])
        self.subscriber.expect().set_result([b"message", self.channel, text.encode()])

    async def do_unsubscribe(self, _step, _at):
        self.subscriber.expect().set_result(BROKEN)

    async def do_pass(self, step, at):
        await self.pass_time(at(step["ms"]))

    async def do_jump(self, step, at):
        self.loop.jump(at(step["ms"]))

    async def do_returned(self, step, at):
        call = self.calls[step["call"]]
        await self.pass_time(at(step.get("max", 10)), call.done)
        assert call.done(), "the call has not returned"
        assert call.result() in step["result"].split("|")
        assert step.get("cause", "") in self.causes.get(step["call"], "")

    async def do_pending(self, step, _at):
        assert not self.calls[step["call"]].done()

    async def do_held(self, step, _at):
        assert self.is_told == step.get("told", self.is_told)
        assert self.is_held() == step["held"]

    async def do_lost(self, step, at):
        if "ms" in step:
            await self.pass_time(at(step["ms"] - 3))
            assert (self.is_held(), self.is_told) == (True, False)
        await self.pass_time(at(step.get("ms", 0) + 2))
        assert (self.is_held(), self.is_told) == (False, True)
        if "cause" in step:
            with pytest.raises(LockLost, match=step["cause"]):
                self.lock.check()


class ThreadsCase(Case):
    call = staticmethod(in_thread)

    def __init__(self, case, new_client):
        super().__init__(case, new_client)
        self.lock_class, self.multi_lock_class = lock_classes(self.loop)


def messages_of(error):
    return f"{error}\n{messages_of(error.__cause__)}" if error else ""


def run_case(kind, case, new_client, is_warm):
    async def main():
        runner = kind(case, new_client)
        if is_warm:
            await runner.warm_up()
        await runner.run()

    chance = random.Random(case["name"])

    def uniform(low, high):
        # Workers of earlier tests may still be retrying, and must not shift this case's back-offs.
        thread = threading.current_thread()
        is_own = thread is threading.main_thread() or isinstance(thread, Turns)
        return (chance if is_own else random).uniform(low, high)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(constants, "random", types.SimpleNamespace(uniform=uniform))
        run_with_fake_time(main())


@pytest.fixture
def sent_directly(monkeypatch):
    requests = []
    for kind in DirectSocket, DirectStream:

        def recording(direct, packed, *others, ask=kind.ask):
            requests.append(packed)
            ask(direct, packed, *others)

        monkeypatch.setattr(kind, "ask", recording)
    return requests


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
def test_case(case, sent_directly):
    run_case(Case, case, functools.partial(streamed_client, is_direct=False), is_warm=False)
    assert not sent_directly


# A quorum has no direct path, so its cases are left out.
@pytest.mark.parametrize(
    "case",
    [case for case in TABLE["cases"] if not case.get("quorum")],
    ids=lambda case: case["name"],
)
@pytest.mark.parametrize(
    ("kind", "new_client"),
    [(Case, functools.partial(streamed_client, is_direct=True)), (ThreadsCase, blocking_client)],
    ids=["asyncio", "threads"],
)
def test_case_on_the_path_for_a_free_lock(kind, new_client, case, sent_directly, monkeypatch):
    monkeypatch.setattr(select, "poll", Poll)
    monkeypatch.setattr("redis_lock_client._transport.lane.NEAR", math.inf)
    run_case(kind, case, new_client, is_warm=True)
    assert [each for each in sent_directly if b"LOCK.ACQUIRE" in each and b"first" not in each]
