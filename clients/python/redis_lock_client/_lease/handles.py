"""Exports a held lock as a string, the handle, which any language's package can resume."""

import math
import re
from typing import NamedTuple

from .._errors import LockError, LockLost
from .._protocol.commands import Holder, Name
from .._protocol.constants import MAX_NUMBER
from .._transport.calls import call
from .._transport.session import Session
from .lease import Lease
from .release import GONE
from .term import Term

FORMAT = re.compile(
    r"lock1\.([sq])\.([rf])\.((?:[0-9a-f]{2})*)\.((?:[0-9a-f]{2})+)" + r"\.([0-9]{1,16})" * 4
)


class Handle(NamedTuple):
    holder: Holder
    token: int
    is_fixed: bool
    hold_ms: int
    cap_ms: int | None


async def export(lease: Lease) -> str:
    if lease.term.max_hold_deadline < math.inf:
        raise LockError(f"{lease.holder.name!r} cannot be exported: it has hold_at_most")
    await lease.detach()
    holder, term = lease.holder, lease.term
    kinds = "q" if holder.is_quorum else "s", "f" if term.is_fixed else "r"
    numbers = lease.token, term.ttl_ms, term.hold_ms(lease.session.runtime.now()), term.cap_ms or 0
    return ".".join(["lock1", *kinds, holder.key.hex(), holder.owner.hex(), *map(str, numbers)])


def parse(session: Session, handle: str | bytes) -> Handle:
    if isinstance(handle, bytes):
        handle = handle.decode(errors="replace")
    if not isinstance(handle, str):
        raise TypeError(f"handle must be str or bytes, not {type(handle).__name__}")
    if not (match := FORMAT.fullmatch(handle)):
        raise ValueError("handle must be a string that export() returned")
    where, kind, key, owner, *numbers = match.groups()
    token, ttl_ms, hold_ms, cap_ms = map(int, numbers)
    if not token or not ttl_ms or hold_ms > ttl_ms or max(token, ttl_ms, cap_ms) > MAX_NUMBER:
        raise ValueError("handle has a number that is out of range")
    holder = session.holder(_name_of(session, bytes.fromhex(key)), bytes.fromhex(owner), ttl_ms)
    if holder.is_quorum != (where == "q"):
        raise ValueError(f"handle needs {'a Quorum' if where == 'q' else 'a client, not a Quorum'}")
    return Handle(holder, token, kind == "f", hold_ms, cap_ms or None)


async def resume(session: Session, handle: Handle) -> Lease:
    holder, token, is_fixed, hold_ms, cap_ms = handle
    ttl_ms = holder.ttl_ms
    renewal = await call(session, holder, holder.renew(token, ttl_ms))
    if not (granted_ms := holder.renewed_ms(renewal.reply, ttl_ms)):
        raise LockLost(f"{holder.name!r} was lost before it was resumed: {GONE}")
    term = Term(ttl_ms, is_fixed, session.runtime.now() + hold_ms / 1000, cap_ms)
    if renewal.failures and not holder.is_quorum:
        term.note_unanswered(ttl_ms)
    term.start(renewal.sent, granted_ms)
    lease = Lease(session, holder, token, term)
    lease.check()
    return lease


def _name_of(session: Session, key: bytes) -> Name:
    """Returns the key as text if that encodes to the same bytes, because clients that add a prefix
    expect text.
    """
    try:
        return key.decode() if session.encode(key.decode()) == key else key
    except UnicodeError:
        return key
