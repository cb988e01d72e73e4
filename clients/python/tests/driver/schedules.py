"""The callers for the scenario of random schedules, and a hook that forces thread switches."""

import asyncio
import random
import sys
import threading
import time

from redis_lock_client import AsyncLock, Lock
from redis_lock_client._transport import lane

SETTINGS = {"ttl": 30, "failover_timeout": 20}
# A thread pauses at one in `STOP_ODDS` of the package's calls and returns. Half of the pauses only
# allow a thread switch. The others can let another thread get a reply and handle it.
STOP_ODDS = 50
STOPS_S = [0, 0, 0.0001, 0.001]
USUAL_DELAY_S = 0.002


def count_server_as_near():
    """Raises the threshold for a near server, so that callers send directly on a busy machine."""
    lane.NEAR = 0.02


def force_switches(seed):
    """Makes all threads that start from now on, including the package's, pause at random points."""
    chance, next_stop = random.Random(seed), 0.0

    def stop_sometimes(frame, _event, _argument):
        nonlocal next_stop
        is_hit = chance.random() * STOP_ODDS < 1 and "redis_lock_client" in frame.f_code.co_filename
        if is_hit and (start := time.monotonic()) >= next_stop:
            seconds = chance.choice(STOPS_S)
            time.sleep(seconds)
            # A busy machine wakes the thread late, perhaps while it holds the mutex. Skip pauses
            # for as long as that delay, or the pauses alone would let leases expire.
            end = time.monotonic()
            if (delay := end - start - seconds) > USUAL_DELAY_S:
                next_stop = max(next_stop, end + delay)

    sys.setswitchinterval(0.0001)
    threading.setprofile(stop_sometimes)


def rounds_of(request):
    """Yields random actions, each with a pause to follow it, until the request's time is over."""
    chance, end = random.Random(request["seed"]), time.monotonic() + request["ms"] / 1000
    while True:
        yield chance.choice(request["does"]), chance.random() * request["pause"] / 1000
        if time.monotonic() >= end:
            return


def churn(client, request):
    busy, own, long = locks_of(Lock, client, request)
    rounds = token = 0
    assert not long or long.try_acquire(), "a free lock was busy"
    for action, pause in rounds_of(request):
        if action == "try":
            assert not busy.try_acquire(), f"a held lock was granted with the token {busy.token}"
        elif action == "take":
            assert own.try_acquire(), "a free lock was busy"
            assert token < (token := own.token), f"the token {token} did not rise"
            assert own.release(), "a short lock was lost"
        else:
            long.extend(SETTINGS["ttl"])
        if pause:
            time.sleep(pause)
        rounds += 1
    assert not long or long.release(), "an extended lock was lost"
    return {"rounds": rounds}


async def churn_async(client, request):
    busy, own, long = locks_of(AsyncLock, client, request)
    rounds = token = 0
    assert not long or await long.try_acquire(), "a free lock was busy"
    for action, pause in rounds_of(request):
        if action == "try":
            assert not await busy.try_acquire(), f"a held lock was granted with {busy.token}"
        elif action == "take":
            assert await own.try_acquire(), "a free lock was busy"
            assert token < (token := own.token), f"the token {token} did not rise"
            assert await own.release(), "a short lock was lost"
        else:
            await long.extend(SETTINGS["ttl"])
        if pause:
            await asyncio.sleep(pause)
        rounds += 1
    assert not long or await long.release(), "an extended lock was lost"
    return {"rounds": rounds}


def locks_of(kind, client, request):
    keys = request["busy"], request["key"], f"{request['key']}:long"
    busy, own, long = (kind(client, key, **SETTINGS) for key in keys)
    return busy, own, long if "extend" in request["does"] else None
