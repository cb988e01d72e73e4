"""Gives a client exactly one idle connection, for tests that count connections."""

import sys
import traceback

from redis_lock_client import Lock
from redis_lock_client._transport.lane import Lane
from testkit import wait_until


def is_draining(lock):
    return any(
        frame.f_code is Lane.drain.__code__
        and frame.f_locals.get("self") in lock._session().transport._own_lanes
        for top in sys._current_frames().values()
        for frame, _ in traceback.walk_stack(top)
    )


def open_one_connection(client):
    """Acquires and releases a first lock, and returns it.

    A worker that has just delivered a reply looks for another request. If that request also wakes a
    second worker, one of the two opens a spare connection. So each step waits for its worker.
    """
    with Lock(client, "k") as lock:
        wait_until("the worker is done", lambda: not is_draining(lock))
    wait_until("the worker is done", lambda: not is_draining(lock))
    return lock
