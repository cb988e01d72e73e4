"""Inspects or force-releases a lock that the caller need not hold."""

from .._info import Grant, LockInfo
from .._protocol.commands import Name
from .._protocol.info import bytes_of, decode_info
from .._transport.calls import call
from .._transport.session import Session
from .lease import Lease


async def inspect(session: Session, key: Name) -> LockInfo:
    holder = session.holder(key)
    return decode_info(key, (await call(session, holder, holder.info())).reply)


async def force_release(session: Session, grant: Grant) -> bool:
    if not isinstance(grant, Grant):
        raise TypeError(f"grant must be one of inspect().grants, not {grant!r}")
    holder = session.holder(grant.key, bytes_of(grant.owner))
    for released in range(grant.holds):
        if (await call(session, holder, holder.release_anew(grant.token))).reply != 1:
            return released > 0
    return True


async def is_visible(lease: Lease) -> bool:
    """Asks the server whether the lease's name still leads to this lease.

    With a client that adds a prefix, it may lead to another key now.
    """
    info = await inspect(lease.session, lease.holder.name)
    return any(grant.token == lease.token for grant in info.grants)
