"""Releases a lock, either at once or at the end of its minimum hold."""

from .._protocol.commands import Holder
from .._protocol.replies import describe, is_ttl_refusal, with_ttl
from .._protocol.request import Priority, Request
from .._transport.calls import exchange
from .._transport.session import Session
from .term import Term

GONE = "the server no longer has it"


class Release:
    def __init__(self, session: Session, holder: Holder, token: int, term: Term) -> None:
        self._session = session
        self._runtime = session.runtime
        self._holder = holder
        self._token = token
        self._term = term
        self._began = session.runtime.now()
        self._sent: Request | None = None

    def send(self, patience: float | None) -> None:
        """Sends the request in the background, ahead of `run`.

        Does nothing if the client must be used on the caller's thread.
        """
        borrowed = self._holder.borrowed
        if not borrowed or not borrowed.needs_callers_thread:
            self._sent = self._request()
            self._sent.patience = patience
            self._session.transport.send(self._sent)

    async def run(self, end: float, patience: float | None) -> str | None:
        """Releases the lock. Returns None if it was held to the end, or else why it counts as lost.

        It waits for the reply until `end`, the end of the lease. If `patience` seconds pass first,
        it raises, and the release goes on in the background.
        """
        until = end if patience is None else min(end, self._began + patience)
        transport, library = self._session.transport, self._session.library
        failures, cause = 0, None
        while hold_ms := self._term.hold_ms(self._runtime.now()):
            if self._holder.is_quorum:
                # A quorum's nodes never shorten a lease, so release by a timer when the minimum
                # hold ends.
                self.start()
                return None
            command = self._holder.renew(self._token, hold_ms)
            request = Request(self._holder, command, Priority.RELEASE, until, is_single=True)
            if not failures or self._runtime.now() < until:
                await exchange(self._session, request, until)
            if is_ttl_refusal(request.reply):
                # The server's ttl limit has been lowered. The existing lease stays, and covers the
                # minimum hold.
                return None
            if not isinstance(request.reply, Exception) or not library.is_transient(request.reply):
                request.cause = cause
                return self._loss(request, until < end)
            failures, cause = failures + 1, request.reply
            left = until - self._runtime.now()
            await self._runtime.sleep(min(transport.retry_pause(failures), left))
        if self._sent:
            request = self._sent
        else:
            request = self._request()
            request.patience = patience
        await exchange(self._session, request, until, is_sent=bool(self._sent))
        # Report no loss if the caller knows of one already (`end` is 0). Nor after a failed
        # attempt, which may have cut the lease to the minimum hold, so that it has expired as
        # intended.
        if not end or (failures and request.has_reply):
            return None
        return self._loss(request, until < end)

    def start(self) -> Request | None:
        """Releases in the background, once the minimum hold is over.

        Returns the request that is sent right away, if there is one.
        """
        transport, holder, term = self._session.transport, self._holder, self._term
        if not (hold_ms := term.hold_ms(self._runtime.now())):
            transport.send(release := self._request())
            return release
        renewal = None
        if not holder.is_quorum:
            # Shorten the lease to the minimum hold, because the process may exit before the timer
            # fires. If this renewal arrives late, it only keeps the lock for longer.
            command = holder.renew(self._token, hold_ms)
            renewal = Request(holder, command, Priority.RELEASE, term.hold_until)
            transport.send(renewal)
        # On a quorum, omit the token if the lease will have expired, or the coordinator would count
        # a lost lease. The owner is unique there, so this is safe.
        has_token = not holder.is_quorum or term.end > term.hold_until
        self._runtime.call_later(hold_ms / 1000, lambda: transport.send(self._request(has_token)))
        return renewal

    def _request(self, has_token: bool = True) -> Request:
        command = self._holder.release(self._token if has_token else None)
        expires = self._runtime.now() + self._term.ttl_ms / 1000
        return Request(self._holder, command, Priority.RELEASE, expires)

    def _loss(self, request: Request, is_impatient: bool) -> str | None:
        if not request.has_reply:
            if is_impatient:
                request.cancel()
                self.start()
                raise self._session.failure(f"releasing {self._holder.name!r}", request.cause)
            cause = describe(request.cause) if request.cause else "no answer in time"
            return with_ttl(f"the lease expired during the release: {cause}", self._term.ttl_ms)
        if isinstance(request.reply, Exception):
            raise request.reply
        # The nodes of a quorum do not remember that an earlier attempt has released the lock.
        if request.reply == 1 or (self._holder.is_quorum and request.failures):
            return None
        return GONE
