"""Transfers between accounts: each needs two locks, and the sum of all balances must not change.

usage: transfer.py [--without-lock]

Money goes both ways at once. If each worker locked its payer first, two could wait for each other.
MultiLock takes its keys in one order, however they are named.
"""

import threading
from concurrent.futures import ThreadPoolExecutor

from common import PATIENCE_S, WITH_LOCK, conclude, connect

from redis_lock_client import MultiLock

ACCOUNTS = ("alice", "bob", "carol")
OPENING_BALANCE = 100
TRANSFERS = (("alice", "bob", 10), ("bob", "alice", 25), ("bob", "carol", 5), ("carol", "bob", 40))

client = connect()
# Without the lock, all workers have read their balances before the first of them writes.
all_have_read = threading.Barrier(len(TRANSFERS))


def balance_key(account: str) -> str:
    return f"scenario:balance:{account}"


def move_money(payer: str, payee: str, amount: int) -> None:
    balances = {account: int(client.get(balance_key(account))) for account in (payer, payee)}
    if not WITH_LOCK:
        all_have_read.wait()
    client.set(balance_key(payer), balances[payer] - amount)
    client.set(balance_key(payee), balances[payee] + amount)


def transfer(payer: str, payee: str, amount: int) -> None:
    with MultiLock(client, [f"account:{payer}", f"account:{payee}"], wait=60):
        move_money(payer, payee, amount)


for name in ACCOUNTS:
    client.set(balance_key(name), OPENING_BALANCE)
with ThreadPoolExecutor(len(TRANSFERS)) as workers:
    for job in [workers.submit(transfer if WITH_LOCK else move_money, *each) for each in TRANSFERS]:
        job.result(PATIENCE_S)
total = sum(int(client.getdel(balance_key(name))) for name in ACCOUNTS)
expected = OPENING_BALANCE * len(ACCOUNTS)
conclude(f"the accounts hold {total} of {expected}", total == expected)
