"""Requests whose caller waits for the reply."""

import math

from .._protocol.commands import Command, Holder
from .._protocol.constants import ATTEMPT_TIMEOUT, CANCELLATION_GRACE, GRACE
from .._protocol.replies import explain
from .._protocol.request import Priority, Request
from .._runtime.allowance import Allowance
from .._runtime.base import Event
from .session import Session


async def exchange(session: Session, request: Request, until: float, is_sent: bool = False) -> None:
    """Sends a request, unless `is_sent`, and waits for its reply until the instant `until`."""
    replied = session.runtime.event()

    def wake(_: Request) -> None:
        if on_reply:
            on_reply(request)
        replied.set()

    # Take the mutex, because another thread can finish a renewal request when it stops the lease.
    with session.runtime.mutex:
        if request.has_reply:
            return
        on_reply, request.on_reply = request.on_reply, wake
    try:
        if is_sent:
            await session.transport.drain_if_starved()
        else:
            await session.transport.send_as_caller(request, until, replied.wait)
        # Check `has_reply` first, because a reply that arrived while `wake` was being installed did
        # not set the event.
        if not request.has_reply and (left := until - session.runtime.now()) > 0:
            await replied.wait(left)
    except BaseException as error:
        await _linger(request, replied, error)
        raise


async def _linger(request: Request, replied: Event, error: BaseException) -> None:
    """Waits briefly for a cancelled release, because the program may exit before background work is
    done.
    """
    is_pending = request.priority is Priority.RELEASE and not request.has_reply
    if is_pending and not isinstance(error, GeneratorExit):
        await replied.wait(CANCELLATION_GRACE)


async def call(
    session: Session, holder: Holder, command: Command, is_single: bool = False
) -> Request:
    """Sends a command, and returns the request with its reply.

    Raises after an error reply, or after a few seconds without any reply.
    """
    if not session.can_send_in_place():
        session.check_can_wait()
    runtime, replied = session.runtime, session.runtime.event()
    allowance = Allowance(runtime, runtime.now(), ATTEMPT_TIMEOUT + GRACE)
    request = Request(
        holder, command, Priority.RELEASE, math.inf, lambda _: replied.set(), is_single=is_single
    )
    try:
        await session.transport.send_as_caller(request, allowance.end, replied.wait)
        while not request.has_reply and (left := allowance.end - runtime.now()) > 0:
            await allowance.wait(replied, left)
    except BaseException as error:
        await _linger(request, replied, error)
        raise
    finally:
        request.cancel()
    if not request.has_reply:
        raise session.failure(f"sending {command[0]!r}", request.cause)
    if isinstance(request.reply, Exception):
        raise explain(request.reply)
    return request
