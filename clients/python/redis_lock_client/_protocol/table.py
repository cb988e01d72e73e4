"""The locking rules of a server, reimplemented for `MemoryServer`.

docs/reference/commands.md is the specification. Times are in seconds, and each call gets the
current time as an argument.
"""

import itertools
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

# The most requests that one owner may have in one queue.
MAX_PLACES = 100


class Refusal(Exception):
    """An error reply."""


@dataclass(frozen=True)
class Ask:
    """The arguments of one LOCK.ACQUIRE request."""

    id: bytes
    owner: bytes
    ttl: float
    # The most permits that may be in use at once. It is infinite for SHARED, and None for an
    # exclusive lock.
    room: float | None = None
    # How many seconds the request keeps its place in the queue, or None if it has no QUEUE option.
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
    # The current holds, keyed by owner.
    shares: dict[bytes, Share] = field(default_factory=dict)
    # The waiting requests in order of arrival, keyed by request id, each with the time at which its
    # place expires.
    queue: dict[bytes, tuple[Ask, float]] = field(default_factory=dict)

    @property
    def is_shared(self) -> bool:
        return any(share.ask.room for share in self.shares.values())

    def admits(self, ask: Ask) -> bool:
        taken = sum(share.ask.permits for share in self.shares.values())
        has_room = self.is_shared and taken + ask.permits <= (ask.room or 0)
        return not self.shares or (has_room and ask.owner not in self.shares)

    def blockers_of(self, ask: Ask) -> list[bytes]:
        """Returns the holders that must all release before `ask` can be granted.

        A request that only needs room in a semaphore depends on no particular holder, except its
        own owner.
        """
        waiters = (waiter for waiter, _ in self.queue.values())
        ahead = itertools.takewhile(lambda waiter: waiter.id != ask.id, waiters)
        needs_all = not self.is_shared or any(not each.room for each in (ask, *ahead))
        return [owner for owner in self.shares if needs_all or owner == ask.owner]


class Table:
    def __init__(self, publish: Callable[[bytes, bytes], None]) -> None:
        self._publish = publish
        self._rows: dict[bytes, Row] = {}
        self._tokens = itertools.count(1)
        # The ids of withdrawn requests. They are remembered because a request may arrive after its
        # own withdrawal.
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
        """Sets the end of the owner's lease, and returns the server's reply.

        A `ttl` of 0 releases the lock.
        """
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
        """Returns a key's row, after dropping expired holds and places, and granting to waiters
        that now fit.
        """
        row = self._rows.get(key, Row())
        row.shares = {owner: share for owner, share in row.shares.items() if now < share.end}
        row.queue = {id: place for id, place in row.queue.items() if now < place[1]}
        for ask, end in list(row.queue.values()):
            if not row.admits(ask):
                break
            # The grant lasts only as long as the place would have. The notified waiter asks again,
            # which starts its full lease.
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
        # A small request may be held up only by a larger one at the head, whose place can expire.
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
            # The call to `row` may just have expired or granted this waiter.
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
