"""Gives a lock back: at once, or at the end of its minimum hold."""

from .._protocol.commands import Holder
from .._protocol.request import Priority, Request
from .._transport.calls import exchange
from .._transport.session import Session
from .term import Term


async def release(
    session: Session, holder: Holder, token: int, term: Term, until: float
) -> str | None:
    """Returns why the lock counts as lost, or None. Waits for the reply no longer than `until`."""
    failures = 0
    while hold_ms := term.hold_ms(session.runtime.now()):
        if holder.is_quorum:
            # Its nodes never shorten a lease.
            session.runtime.call_later(
                hold_ms / 1000,
                lambda: session.transport.send(_request(session, holder, token, term)),
            )
            return None
        request = Request(
            holder, holder.renew(token, hold_ms), Priority.RELEASE, until, is_single=True
        )
        await exchange(session, request, until)
        if not isinstance(request.reply, Exception) or not session.library.is_transient(
            request.reply
        ):
            return _loss(request)
        failures += 1
        await session.runtime.sleep(
            min(session.transport.retry_pause(failures), until - session.runtime.now())
        )
    request = _request(session, holder, token, term)
    await exchange(session, request, until)
    # An attempt without a reply may have cut the lease to the hold, which has ended since.
    if not until or (failures and request.has_reply):
        return None
    return _loss(request)


def _request(session: Session, holder: Holder, token: int, term: Term) -> Request:
    expires = session.runtime.now() + term.ttl_ms / 1000
    return Request(holder, holder.release(token), Priority.RELEASE, expires)


def _loss(request: Request) -> str | None:
    if not request.has_reply:
        cause = f": {request.cause!r}" if request.cause else ""
        return f"the lease expired during the release{cause}"
    if isinstance(request.reply, Exception):
        raise request.reply
    # The nodes of a quorum do not remember that an earlier attempt has released the lock.
    if request.reply == 1 or (request.holder.is_quorum and request.failures):
        return None
    return "the server no longer has it"
