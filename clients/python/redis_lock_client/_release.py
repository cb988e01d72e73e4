"""Gives a lock back: at once, or at the end of its minimum hold."""

import time

from ._calls import exchange
from ._link import Link
from ._protocol import Claim
from ._request import Priority, Request
from ._term import Term


async def release(link: Link, claim: Claim, token: int, term: Term, until: float) -> str | None:
    """Returns why the lock counts as lost, or None. Waits for the reply no longer than `until`."""
    failures = 0
    while hold_ms := term.hold_ms(time.monotonic()):
        if claim.is_quorum:
            # Its nodes never shorten a lease.
            link.runtime.call_later(
                hold_ms / 1000, lambda: link.transport.send(_request(claim, token, term))
            )
            return None
        request = Request(
            claim, claim.renew(token, hold_ms), Priority.RELEASE, until, is_single=True
        )
        await exchange(link, request, until)
        if not isinstance(request.reply, Exception) or not link.library.is_transient(request.reply):
            return _loss(request)
        failures += 1
        await link.runtime.sleep(
            min(link.transport.retry_pause(failures), until - time.monotonic())
        )
    request = _request(claim, token, term)
    await exchange(link, request, until)
    # An attempt without a reply may have cut the lease to the hold, which has ended since.
    if not until or (failures and request.has_reply):
        return None
    return _loss(request)


def _request(claim: Claim, token: int, term: Term) -> Request:
    expires = time.monotonic() + term.ttl_ms / 1000
    return Request(claim, claim.release(token), Priority.RELEASE, expires)


def _loss(request: Request) -> str | None:
    if not request.has_reply:
        cause = f": {request.cause!r}" if request.cause else ""
        return f"the lease expired during the release{cause}"
    if isinstance(request.reply, Exception):
        raise request.reply
    # The nodes of a quorum do not remember that an earlier attempt has released the lock.
    if request.reply == 1 or (request.claim.is_quorum and request.failures):
        return None
    return "the server no longer has it"
