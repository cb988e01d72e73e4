"""Runs replies.json on a real server. Each package runs it on its `MemoryServer`."""

import json
import time
from pathlib import Path
from typing import Any

from testkit import Server
from testkit.client import ReplyError
from testkit.server import fields_of
from trial import Trial

from .registry import scenario

TABLE = Path(__file__).resolve().parents[1] / "replies.json"


def check_request(server: Server, step: dict[str, Any], text: str, tokens: dict[str, int]) -> None:
    try:
        reply = server.call(*(tokens.get(word, word) for word in text.split(" ")))
    except ReplyError as error:
        assert str(error).partition(" ")[0] == step.get("error"), error
        return
    assert "error" not in step, reply
    if "info" in step:
        fields = fields_of(reply)
        holders = sorted(fields_of(grant)["owner"].decode() for grant in fields["grants"])
        shared = fields["mode"] == b"shared"
        assert {"holders": holders, "shared": shared, "waiters": fields["waiters"]} == step["info"]
        return
    expected = step["reply"]
    if isinstance(expected, str) and expected not in tokens:
        assert reply is not None and reply > max(tokens.values(), default=0), reply
        tokens[expected] = reply
    assert reply == tokens.get(expected, expected), reply


def run_case(server: Server, case: dict[str, Any]) -> None:
    tokens: dict[str, int] = {}
    for step in case["steps"]:
        if "pass" in step:
            time.sleep(step["pass"] / 1000)
            continue
        for number in range(1, step.get("times", 1) + 1):
            try:
                check_request(server, step, step["request"].replace("#", str(number)), tokens)
            except AssertionError as error:
                error.add_note(f"{case['name']}: {step}")
                raise


@scenario(together=True, safety=True)
def table_on_a_server(trial: Trial) -> None:
    cases = json.loads(TABLE.read_text())["cases"]
    # The server keeps locks, queues and the ids of requests apart by database.
    server = trial.server("--databases", len(cases))
    for number, case in enumerate(cases):
        server.call("SELECT", number)
        run_case(server, case)
