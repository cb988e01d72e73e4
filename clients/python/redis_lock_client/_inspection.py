"""Looks at a lock, and releases it, without holding it."""

from ._calls import call
from ._info import Grant, LockInfo, bytes_of, decode_info
from ._lease import Lease
from ._link import Link
from ._protocol import Name


async def inspect(link: Link, key: Name) -> LockInfo:
    claim = link.claim(key)
    return decode_info(key, (await call(link, claim, claim.info())).reply)


async def force_release(link: Link, grant: Grant) -> bool:
    if not isinstance(grant, Grant):
        raise TypeError(f"grant must be one of inspect().grants, not {grant!r}")
    claim = link.claim(grant.key, bytes_of(grant.owner))
    for released in range(grant.holds):
        if (await call(link, claim, claim.release_anew(grant.token))).reply != 1:
            return released > 0
    return True


async def is_visible(lease: Lease) -> bool:
    """Whether the caller finds a lease under its name, through a client that may change keys."""
    info = await inspect(lease.link, lease.claim.name)
    return any(grant.token == lease.token for grant in info.grants)
