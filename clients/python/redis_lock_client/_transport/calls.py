"""Requests whose caller waits for the reply."""

from .._protocol.commands import Command, Holder
from .._protocol.constants import ATTEMPT_TIMEOUT, CANCELLATION_GRACE, GRACE
from .._protocol.replies import explain
from .._protocol.request import Priority, Request
from .session import Session


async def exchange(session: Session, request: Request, until: float) -> None:
    """Returns when the request has its reply, or the time is over."""
    replied = session.runtime.event()

    def wake(_: Request) -> None:
        if on_reply:
            on_reply(request)
        replied.set()

    # The end of a lease finishes its renewal, maybe on another thread.
    with session.runtime.mutex:
        if request.has_reply:
            return
        on_reply, request.on_reply = request.on_reply, wake
    try:
        await session.transport.send_as_caller(request, until, replied.wait)
        if (left := until - session.runtime.now()) > 0:
            await replied.wait(left)
    except GeneratorExit:
        raise
    except BaseException:
        if request.priority is Priority.RELEASE:
            # The program may end at once, and the background with it.
            await replied.wait(CANCELLATION_GRACE)
        raise


async def call(
    session: Session, holder: Holder, command: Command, is_single: bool = False
) -> Request:
    """Returns the request with a reply that is no error, or raises within a few seconds."""
    until = session.runtime.now() + ATTEMPT_TIMEOUT + GRACE
    request = Request(holder, command, Priority.RELEASE, until, is_single=is_single)
    try:
        await exchange(session, request, until)
    finally:
        request.cancel()
    if not request.has_reply:
        timeout = session.library.timeout(f"timeout waiting for the reply to {command[0]!r}")
        raise explain(request.cause or timeout)
    if isinstance(request.reply, Exception):
        raise explain(request.reply)
    return request
