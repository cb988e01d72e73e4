"""The listeners that scenarios add, for both kinds of driver."""

import threading
import time

from redis_lock_client import HoldEnded, add_listener

from .common import OK


def fields_of(event):
    is_hold = isinstance(event, HoldEnded)
    return {
        "event": "hold" if is_hold else "acquisition",
        "key": event.key,
        "ms": event.seconds * 1000,
        "token": event.token,
        "outcome": event.outcome,
        "cause": event.cause if is_hold else event.error and str(event.error),
    }


class Listeners:
    def __init__(self, take_own_lock):
        self.take_own_lock = take_own_lock
        self.has_locked = False
        self.recorded = {}
        self.removers = {}

    def serve(self, request):
        if request["op"] == "events":
            return self.events_or_ok(request)
        if request["op"] == "unobserve":
            self.removers[request["listener"]]()
        elif request["does"] in ("record", "slow"):
            events = self.recorded[request["id"]] = []

            def record(event):
                if request["does"] == "slow" and event.outcome == "lost":
                    time.sleep(request["ms"] / 1000)
                events.append(fields_of(event))

            self.removers[request["id"]] = add_listener(record)
        else:
            self.removers[request["id"]] = add_listener(getattr(self, request["does"]))
        return OK

    def events_or_ok(self, request):
        if "listener" not in request:
            return OK
        return {"events": self.recorded[request["listener"]].copy()}

    def throw(self, _event):
        raise RuntimeError("listener failed on purpose")

    def lock(self, event):
        if (event.key, event.outcome) == ("k", "released") and not self.has_locked:
            self.has_locked = True
            self.take_own_lock()

    def block(self, event):
        """Blocks under asyncio too, since a loss is not delivered on the event loop."""
        if event.outcome == "lost":
            threading.Event().wait()
