"""What the scenarios share: a client, and how their option and their outcome are handled."""

import os
import pathlib
import sys

import redis

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The package, and the test kit for scenarios that break a server or a network.
sys.path[:0] = [str(ROOT / "clients/python"), str(ROOT / "tools")]

WITH_LOCK = "--without-lock" not in sys.argv
TTL_S = 3
# How long anything may take: far more than it does.
PATIENCE_S = 60


def connect():
    """A client of the server or cluster that the environment names."""
    make = redis.RedisCluster if os.environ.get("REDIS_CLUSTER") else redis.Redis
    return make(
        host="127.0.0.1",
        port=int(os.environ.get("REDIS_PORT", "6379")),
        protocol=int(os.environ.get("REDIS_PROTOCOL", "3")),
        socket_timeout=2 * PATIENCE_S,
        decode_responses=True,
    )


class NoLock:
    """What takes the place of the lock to show what happens without one."""

    token = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        pass


def conclude(what, is_right):
    """Ends with 0 when all went well, and with 3 when it went wrong as it does without a lock."""
    print(f"{'right' if is_right else 'WRONG'}: {what}")
    sys.exit(0 if is_right else 3)
