"""Requests whose caller waits for the reply."""

import math

from .._protocol.commands import Command, Holder
from .._protocol.constants import ATTEMPT_TIMEOUT, CANCELLATION_GRACE, GRACE
from .._protocol.replies import explain
from .._protocol.request import Priority, Request
from .._runtime.allowance import Allowance
from .._runtime.base import Event, Runtime
from .session import Session


async def exchange(session: Session, request: Request, until: float, is_sent: bool = False) -> None:
    """Sends a request, unless `is_sent`, and waits for its reply until the instant `until`."""
    runtime = session.runtime
    try:
        # Another thread can finish a renewal request when it stops the lease.
        if not request.has_reply:
            if is_sent:
                await session.transport.drain_if_starved()
            else:
                await session.transport.send_as_caller(request, until, runtime.sleep)
        if (replied := _reply_event(runtime, request)) and (left := until - runtime.now()) > 0:
            await replied.wait(left)
    except BaseException as error:
        await _linger(runtime, request, error)
        raise


def _reply_event(runtime: Runtime, request: Request) -> Event | None:
    """Returns an event that the reply will set, or None if the request has its reply already."""
    with runtime.mutex:
        return None if request.has_reply else _add_event(request, runtime.event())


def _add_event(request: Request, replied: Event) -> Event | None:
    def wake(_: Request) -> None:
        if on_reply:
            on_reply(request)
        replied.set()

    on_reply, request.on_reply = request.on_reply, wake
    # A reply that arrived while `wake` was being installed did not set the event.
    return None if request.has_reply else replied


async def _linger(runtime: Runtime, request: Request, error: BaseException) -> None:
    """Waits briefly for a cancelled release, because the program may exit before background work is
    done.
    """
    may_wait = request.priority is Priority.RELEASE and not isinstance(error, GeneratorExit)
    if may_wait and (replied := _reply_event(runtime, request)):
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
        await _linger(runtime, request, error)
        raise
    finally:
        request.cancel()
    if not request.has_reply:
        raise session.failure(f"sending {command[0]!r}", request.cause)
    if isinstance(request.reply, Exception):
        raise explain(request.reply)
    return request
