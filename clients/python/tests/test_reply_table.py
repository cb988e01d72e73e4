"""Runs the reply table, whose format clients/conformance/README.md describes."""

import json
import pathlib
import types

import pytest

from redis_lock_client._adapter.memory import Memory
from redis_lock_client._protocol.table import Refusal

TABLE = json.loads((pathlib.Path(__file__).parents[2] / "conformance/replies.json").read_text())


def check_request(memory, step, text, tokens):
    command = tuple(tokens.get(word, word) for word in text.split(" "))
    if "error" in step:
        with pytest.raises(Refusal, match=f"^{step['error']} "):
            memory.execute(command)
        return
    reply = memory.execute(command)
    if "info" in step:
        assert step["info"] == {
            "holders": sorted(grant["owner"].decode() for grant in reply["grants"]),
            "shared": reply["mode"] == "shared",
            "waiters": reply["waiters"],
        }, text
        return
    expected = step["reply"]
    if isinstance(expected, str) and expected not in tokens:
        assert reply and reply > max(tokens.values(), default=0), text
        tokens[expected] = reply
    assert reply == tokens.get(expected, expected), text


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
def test_case(case, monkeypatch):
    memory, tokens, now = Memory(), {}, 1000.0
    clock = types.SimpleNamespace(now=lambda: now)
    monkeypatch.setattr("redis_lock_client._adapter.memory.Runtime", clock)
    for step in case["steps"]:
        now += step.get("pass", 0) / 1000
        for number in range(1, step.get("times", 1) + 1) if "request" in step else ():
            check_request(memory, step, step["request"].replace("#", str(number)), tokens)
