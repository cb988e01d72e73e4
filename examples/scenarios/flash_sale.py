"""A flash sale: a hundred customers, ten pieces, and none that is sold twice.

usage: flash_sale.py [--without-lock]

The stock is in a database. A seller marks the row with the token of its lock, reads the stock, and
writes what is left. The database refuses a write with a token that is lower than one that it has
seen, so a seller that is late sells nothing, even between the next one's read and write.
"""

import contextlib
import pathlib
import sqlite3
import tempfile
import threading

from common import PATIENCE_S, TTL_S, WITH_LOCK, NoLock, conclude, connect
from redis_lock_client import Lock

KEY = "scenario:flash-sale"
CUSTOMERS = 100
STOCK = 10

client = connect()
sold = []
# Without the lock, all customers have read the stock before the first of them writes: the worst
# that can happen, each time.
all_have_read = threading.Barrier(CUSTOMERS)


def buy(path, customer):
    lock = Lock(client, KEY, ttl=TTL_S, wait=PATIENCE_S) if WITH_LOCK else NoLock()
    with contextlib.closing(sqlite3.connect(path, timeout=PATIENCE_S)) as database, lock:
        left = claim_and_read(database, lock.token)
        if not WITH_LOCK:
            all_have_read.wait()
        if left > 0 and write(database, left - 1, lock.token):
            sold.append(customer)


def claim_and_read(database, token):
    with database:
        database.execute("UPDATE stock SET fence = ?1 WHERE fence < ?1", (token,))
    return database.execute("SELECT left FROM stock").fetchone()[0]


def write(database, left, token):
    with database:
        update = "UPDATE stock SET left = ?1, fence = ?2 WHERE fence <= ?2"
        return database.execute(update, (left, token)).rowcount == 1


with tempfile.TemporaryDirectory() as folder:
    path = pathlib.Path(folder) / "shop.db"
    with contextlib.closing(sqlite3.connect(path)) as database:
        with database:
            database.execute("CREATE TABLE stock (left INTEGER, fence INTEGER)")
            database.execute("INSERT INTO stock VALUES (?, 0)", (STOCK,))
        customers = [
            threading.Thread(target=buy, args=(path, customer)) for customer in range(CUSTOMERS)
        ]
        for customer in customers:
            customer.start()
        for customer in customers:
            customer.join()
        (left, fence) = database.execute("SELECT left, fence FROM stock").fetchone()
        # A seller that slept through the end of its lease writes just after the next one has read.
        claim_and_read(database, fence + 1)
        is_late_refused = not WITH_LOCK or not write(database, STOCK, fence)

conclude(
    f"{len(sold)} of {STOCK} pieces were sold, {left} are left",
    len(sold) == STOCK and left == 0 and is_late_refused,
)
