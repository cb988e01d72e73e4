"""A function that locks, and calls another one that locks the same.

usage: nested_calls.py [--without-lock]

The inner call has to get the lock that the outer one holds, and must not give it away when it
returns. Here `--without-lock` means a lock without re-entry, which would wait for its own caller.
"""

from common import TTL_S, WITH_LOCK, conclude, connect
from redis_lock_client import Deadlock, Lock

customer = Lock(connect(), "scenario:nested", ttl=TTL_S, reentrant=WITH_LOCK)


@customer
def change_address():
    return customer.token


@customer
def move_house():
    inner_token = change_address()
    return inner_token == customer.token and customer.inspect().locked


try:
    is_right = move_house() and not customer.inspect().locked
except Deadlock:
    conclude("the inner call waits for the outer one", False)
conclude("the inner call has the lock of the outer one", is_right)
