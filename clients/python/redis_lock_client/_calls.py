"""Requests whose caller waits for the reply."""

import time

from ._link import Link
from ._protocol import ATTEMPT_TIMEOUT, CANCELLATION_GRACE, GRACE, Claim, Command, explain
from ._request import Priority, Request


async def exchange(link: Link, request: Request, until: float) -> None:
    """Returns when the request has its reply, or the time is over."""
    replied = link.runtime.event()

    def wake(_: Request) -> None:
        if on_reply:
            on_reply(request)
        replied.set()

    # The end of a lease finishes its renewal, maybe on another thread.
    with link.runtime.mutex:
        if request.has_reply:
            return
        on_reply, request.on_reply = request.on_reply, wake
    try:
        await link.transport.send_as_caller(request, until, replied.wait)
        if (left := until - time.monotonic()) > 0:
            await replied.wait(left)
    except GeneratorExit:
        raise
    except BaseException:
        if request.priority is Priority.RELEASE:
            # The program may end at once, and the background with it.
            await replied.wait(CANCELLATION_GRACE)
        raise


async def call(link: Link, claim: Claim, command: Command, is_single: bool = False) -> Request:
    """Returns the request with a reply that is no error, or raises within a few seconds."""
    until = time.monotonic() + ATTEMPT_TIMEOUT + GRACE
    request = Request(claim, command, Priority.RELEASE, until, is_single=is_single)
    try:
        await exchange(link, request, until)
    finally:
        request.cancel()
    if not request.has_reply:
        timeout = link.library.timeout(f"timeout waiting for the reply to {command[0]!r}")
        raise explain(request.cause or timeout)
    if isinstance(request.reply, Exception):
        raise explain(request.reply)
    return request
