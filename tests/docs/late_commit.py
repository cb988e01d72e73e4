"""A commit that lands after its lock was released, with the SQL of a page on standard input.

Each holder appends its name to the order's state, so a lost update shows as a missing name.
"""

import sqlite3
import sys
import tempfile
from pathlib import Path

*SCHEMA, WRITE, CLAIM = (part for part in sys.stdin.read().split(";") if part.strip())
FIRST, NEXT = 33, 34


def read(database: sqlite3.Connection) -> str:
    return str(database.execute("SELECT state FROM orders WHERE id = 17").fetchall()[0][0])


def run(database: sqlite3.Connection, statement: str, token: int, state: str = "") -> bool:
    return database.execute(statement, {"id": 17, "token": token, "state": state}).rowcount == 1


def final_state(claims: bool, is_write_late: bool) -> tuple[str, bool]:
    """The state at the end, and whether the first holder's write was accepted.

    The first holder has given up and released. Its commit is under way, or even its write.
    """
    with tempfile.TemporaryDirectory() as folder:
        # With a write-ahead log, a reader sees the last commit without waiting, as in PostgreSQL.
        first, following = (sqlite3.connect(Path(folder, "shop"), timeout=0) for _ in range(2))
        first.executescript(";".join(["PRAGMA journal_mode = WAL", *SCHEMA]))
        if claims:
            assert run(first, CLAIM, FIRST)
            first.commit()
        changed = read(first) + " first"
        is_accepted = is_write_late or run(first, WRITE, FIRST, changed)

        if claims:
            if not is_write_late:
                try:
                    run(following, CLAIM, NEXT)
                    sys.exit("the claim did not have to wait for the commit")
                except sqlite3.OperationalError as error:
                    assert error.sqlite_errorcode == sqlite3.SQLITE_BUSY
                    following.rollback()
                first.commit()
            assert run(following, CLAIM, NEXT)
            following.commit()
        seen = read(following)

        if is_write_late:
            is_accepted = run(first, WRITE, FIRST, changed)
        first.commit()
        assert run(following, WRITE, NEXT, seen + " next")
        following.commit()
        return read(following), is_accepted


for is_late in (False, True):
    assert final_state(False, is_late) == ("new next", True), "the write's check alone was enough"
assert final_state(True, is_write_late=False) == ("new first next", True)
assert final_state(True, is_write_late=True) == ("new next", False)
