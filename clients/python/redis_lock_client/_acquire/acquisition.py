"""The base class of an acquisition, which either returns a lease or cleans up on the server."""

import dataclasses
import math
from abc import ABC, abstractmethod
from collections.abc import Callable

from .._errors import LockBusy, LockClosed
from .._lease.lease import Lease
from .._lease.term import Term
from .._protocol.commands import Command, Name
from .._protocol.constants import CANCELLATION_GRACE, GRACE
from .._protocol.replies import is_quiet, with_ttl
from .._protocol.request import Priority, Request
from .._protocol.settings import Settings
from .._runtime.allowance import Allowance
from .._transport.session import Session

TOO_SLOW = "the lease expired before the reply arrived; raise ttl"
# This many failures in a row are logged as an outage. A single one may just be a connection that
# was closed while idle.
FAILURES_OF_AN_OUTAGE = 2


class Acquisition(ABC):
    def __init__(self, session: Session, settings: Settings, owner: Name, deadline: float) -> None:
        self.session = session
        # True once the caller has its lease, or this call has left nothing on the server that could
        # obstruct its owner.
        self.is_settled = False
        # Returns whether the caller's client has been closed. Background releases use it after this
        # call has ended.
        self.is_client_closed: Callable[[], bool] = lambda: False
        self._settings = settings
        ttl_ms = settings.ttl_ms
        if settings.follows_limit:
            ttl_ms = session.ttl_limit.apply(ttl_ms, settings.hold_ms)
        self._holder = session.holder(settings.key, owner, ttl_ms)
        self._deadline = deadline
        self._grace = Allowance(session.runtime, deadline, settings.grace)
        self._event = session.runtime.event()
        self._request: Request | None = None
        self._cause: Exception | None = None
        self._was_sent = False
        self._error: Exception | None = None

    @abstractmethod
    async def run(self) -> Lease:
        """Waits for the lock and returns its lease.

        If this raises, the caller must call `abandon`.
        """

    @abstractmethod
    async def abandon(self) -> None:
        """Leaves the queue, or releases the grant.

        If that takes long, it goes on in the background.
        """

    def close(self) -> None:
        self.fail(closed(self._settings))

    def fail(self, error: Exception) -> None:
        self._error = error
        self._event.set()

    async def _linger(self, is_done: Callable[[], bool]) -> None:
        """Waits briefly for the clean-up, because the program may exit before background work is
        done.
        """
        until = min(self.session.runtime.now() + CANCELLATION_GRACE, self._grace.end)
        while not is_done() and (left := until - self.session.runtime.now()) > 0:
            await self._event.wait(left)

    def _new_term(self, now: float) -> Term:
        settings = self._settings
        term = Term(self._holder.ttl_ms, not settings.renew, now + settings.hold_ms / 1000)
        term.follows_limit = settings.follows_limit
        return term

    async def _running_lease(
        self, token: int, sent: float, granted_ms: int, restarts: bool = False
    ) -> Lease | None:
        """Returns the lease for a grant, or None if it has already expired.

        The lease is renewed first if `restarts` is set, or if the reply took over a third of the
        ttl.
        """
        now = self.session.runtime.now()
        holder, term = self._holder, self._new_term(now)
        if restarts or now > sent + holder.ttl / 3:
            until = now + holder.ttl
            renewal = await self._send(holder.renew(token, holder.ttl_ms), Priority.RENEWAL, until)
            if renewal.has_reply:
                sent, granted_ms = renewal.sent, holder.renewed_ms(renewal.reply, holder.ttl_ms)
            if (renewal.failures or not renewal.has_reply) and not holder.is_quorum:
                term.note_unanswered(holder.ttl_ms)
            now = self.session.runtime.now()
        if self._settings.most_ms:
            term.start_max_hold(now, self._settings.most_ms)
        term.start(sent, granted_ms)
        return Lease(self.session, holder, token, term) if now < term.end else None

    async def _send(self, command: Command, priority: Priority, until: float = math.inf) -> Request:
        """Sends a request and waits for its reply, at most until `until` or the end of the grace
        period.
        """
        self._check_open()
        request = Request(self._holder, command, priority, until, lambda _: self._event.set())
        request.on_failure = self._note_failure
        if priority is Priority.RENEWAL:
            request.lease_ms = self._holder.ttl_ms
        self._request = request
        await self.session.transport.send_as_caller(
            request, min(until, self._grace.end), self._pause
        )
        while not request.has_reply and (left := self._time_left(until)) > 0:
            await self._pause(left)
        self._end_request()
        if request.has_reply:
            self._note_reply()
        elif cause := request.cause:
            self._note_cause(cause)
        return request

    def _time_left(self, until: float = math.inf) -> float:
        return min(until, self._grace.end) - self.session.runtime.now()

    def _follow_limit(self, reply: object) -> bool:
        """Lowers the ttl for the next request if this reply refuses it as too long.

        Returns whether it did.
        """
        settings, holder = self._settings, self._holder
        if not isinstance(reply, Exception) or not settings.follows_limit:
            return False
        if ttl_ms := self.session.ttl_limit.learn(reply, holder.ttl_ms, settings.hold_ms):
            self._holder = dataclasses.replace(holder, ttl_ms=ttl_ms)
        return bool(ttl_ms)

    def _end_request(self) -> None:
        # Workers mark a request as sent under the mutex. So after this block, `sent` is final.
        with self.session.runtime.mutex:
            if self._request:
                self._request.cancel()
                self._was_sent |= self._request.sent > 0
                self._request = None

    async def _pause(self, seconds: float) -> None:
        """Waits for up to `seconds`, or until woken.

        Raises if the call has been closed or failed.
        """
        await self._grace.wait(self._event, seconds)
        self._check_open()

    def _check_open(self) -> None:
        if self._error:
            raise self._error.with_traceback(None)

    def _failure(self) -> Exception:
        return self.session.failure(f"acquiring {self._settings.key!r}", self._cause)

    def _too_slow(self) -> Exception:
        library = self.session.library
        if self._cause and not library.is_timeout(self._cause):
            return self._failure()
        reason = with_ttl(TOO_SLOW, self._holder.ttl_ms)
        error = library.timeout(f"timeout acquiring {self._settings.key!r}: {reason}")
        error.__cause__ = self._cause
        return error

    def _note_cause(self, error: Exception) -> Exception:
        """Records a failure, and returns the best cause since the last reply: a timeout never
        replaces another kind of error.
        """
        is_timeout = self.session.library.is_timeout
        if not self._cause or is_timeout(self._cause) or not is_timeout(error):
            self._cause = error
        return self._cause

    def _note_reply(self) -> None:
        self._cause = None
        self.session.warnings.end_outage()

    def _note_failure(self, cause: Exception, failures: int) -> None:
        # Do not log if the call is about to end, because its caller then gets the cause as an
        # exception.
        if failures >= FAILURES_OF_AN_OUTAGE and self._time_left() > GRACE:
            self.session.warnings.begin_outage(cause)


def busy(settings: Settings, reply: object = None) -> LockBusy:
    pause = f": the server has paused new locks ({reply})" if is_quiet(reply) else ""
    return LockBusy(f"{settings.key!r} was not granted within {settings.wait} seconds{pause}")


def closed(settings: Settings) -> LockClosed:
    return LockClosed(f"{settings.key!r} was not granted: the locks of this client are closed")
