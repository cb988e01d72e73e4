"""What a server does with the requests that the package sends, for locks in memory.

docs/reference/commands.md is the specification. Instants are seconds, and each call is told the time.
"""

import itertools
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

# Of one owner in one queue.
MAX_PLACES = 100


class Refusal(Exception):
    """An error reply."""


@dataclass(frozen=True)
class Ask:
    """One LOCK.ACQUIRE."""

    id: bytes
    owner: bytes
    ttl: float
    # The most permits in use at once: infinite for SHARED, and None for an exclusive lock.
    room: float | None = None
    # None without QUEUE.
    keep: float | None = None
    channel: bytes = b""
    permits: int = 1


@dataclass
class Share:
    """One owner's hold of a key."""

    ask: Ask
    token: int
    end: float


@dataclass
class Row:
    # By owner.
    shares: dict[bytes, Share] = field(default_factory=dict)
    # By id and in order of arrival, each with the end of its place.
    queue: dict[bytes, tuple[Ask, float]] = field(default_factory=dict)

    @property
    def is_shared(self) -> bool:
        return any(share.ask.room for share in self.shares.values())

    def admits(self, ask: Ask) -> bool:
        taken = sum(share.ask.permits for share in self.shares.values())
        has_room = self.is_shared and taken + ask.permits <= (ask.room or 0)
        return not self.shares or (has_room and ask.owner not in self.shares)

    def blockers_of(self, ask: Ask) -> list[bytes]:
        """The holders that have to leave first. For a mere permit, any other may make room."""
        waiters = (waiter for waiter, _ in self.queue.values())
        ahead = itertools.takewhile(lambda waiter: waiter.id != ask.id, waiters)
        needs_all = not self.is_shared or any(not each.room for each in (ask, *ahead))
        return [owner for owner in self.shares if needs_all or owner == ask.owner]


class Table:
    def __init__(self, publish: Callable[[bytes, bytes], None]) -> None:
        self._publish = publish
        self._rows: dict[bytes, Row] = {}
        self._tokens = itertools.count(1)
        # A request may be overtaken by its own withdrawal.
        self._withdrawn: set[bytes] = set()

    def acquire(self, key: bytes, ask: Ask, now: float) -> int | None:
        row = self._rows[key] = self.row(key, now)
        share = row.shares.get(ask.owner)
        if share and share.ask.id == ask.id:
            share.end = now + ask.ttl
            return share.token
        if ask.id in self._withdrawn:
            raise Refusal("ENDED this request is over: it gave up its place")
        if not row.queue and row.admits(ask):
            return self._grant(row, ask, now + ask.ttl)
        if not ask.keep:
            if ask.keep == 0:
                self._withdrawn.add(ask.id)
                row.queue.pop(ask.id, None)
                self.row(key, now)
            return None
        if ask.id not in row.queue:
            if cycle := self._cycle(key, ask, now):
                raise Refusal(f"DEADLOCK {cycle}")
            if sum(each.owner == ask.owner for each, _ in row.queue.values()) >= MAX_PLACES:
                raise Refusal("QUEUEFULL too many requests of this owner wait for the lock")
        row.queue[ask.id] = ask, now + ask.keep
        return 0

    def renew(self, key: bytes, owner: bytes, token: int | None, ttl: float, now: float) -> int:
        """A `ttl` of 0 releases the lock."""
        row = self.row(key, now)
        share = row.shares.get(owner)
        if not share or token not in (None, share.token):
            return 0 if row.shares else -1
        share.end = now + ttl
        self.row(key, now)
        return 1

    def revoke(self, key: bytes, now: float) -> list[int]:
        """Ends all holds of a key, and returns their tokens."""
        shares = self.row(key, now).shares
        tokens = [share.token for share in shares.values()]
        shares.clear()
        self.row(key, now)
        return tokens

    def row(self, key: bytes, now: float) -> Row:
        """Brings a key up to date: drops what has expired, and serves the queue."""
        row = self._rows.get(key, Row())
        row.shares = {owner: share for owner, share in row.shares.items() if now < share.end}
        row.queue = {id: place for id, place in row.queue.items() if now < place[1]}
        for ask, end in list(row.queue.values()):
            if not row.admits(ask):
                break
            # The waiter asks again, which starts its lease.
            del row.queue[ask.id]
            self._grant(row, ask, end)
            self._publish(ask.channel, ask.id)
        if not row.shares:
            self._rows.pop(key, None)
        return row

    def held_keys(self, now: float) -> list[bytes]:
        return sorted(key for key in list(self._rows) if self.row(key, now).shares)

    def next_hand_over(self, now: float) -> float:
        """Serves all queues, and returns the next time at which an expiry may let a waiter in."""
        rows = [self.row(key, now) for key, row in list(self._rows.items()) if row.queue]
        ends = [share.end for row in rows if row.queue for share in row.shares.values()]
        # A request for few permits may wait only for the place of a larger one.
        ends += [end for row in rows for _, end in itertools.islice(row.queue.values(), 1)]
        return min(ends, default=math.inf)

    def _grant(self, row: Row, ask: Ask, end: float) -> int:
        share = row.shares[ask.owner] = Share(ask, next(self._tokens), end)
        return share.token

    def _cycle(self, key: bytes, ask: Ask, now: float) -> str | None:
        """Describes the cycle of owners that this wait would close."""
        paths, seen = [("", key, ask)], set()
        for path, wanted, waiter in paths:
            row = self.row(wanted, now)
            # The place may have ended, or been served, just now.
            if waiter is not ask and waiter.id not in row.queue:
                continue
            for holder in row.blockers_of(waiter):
                step = b"%s waits for %s held by %s" % (waiter.owner, wanted, holder)
                longer = path + step.decode(errors="backslashreplace")
                if holder == ask.owner:
                    return longer
                if holder not in seen:
                    seen.add(holder)
                    paths += [(f"{longer}, ", *wait) for wait in self._waits_of(holder)]
        return None

    def _waits_of(self, owner: bytes) -> Iterator[tuple[bytes, Ask]]:
        for key, row in self._rows.items():
            yield from ((key, ask) for ask, _ in row.queue.values() if ask.owner == owner)
