"""One call's wait for a lock in a server's queue."""

import contextlib

from .._lease.lease import Lease
from .._protocol.commands import WITHDRAW, Command, Name, random_id
from .._protocol.constants import CANCELLATION_GRACE, GRACE, MIN_BACKOFF
from .._protocol.replies import Granted, NotGranted, decode_acquire, decode_notification
from .._protocol.request import Priority, Request
from .._protocol.settings import Settings
from .._transport.session import ServerSession
from .acquisition import TOO_SLOW, Acquisition, busy

# A timeout that fires later than this shows that the process was blocked.
STALL = 0.02


class ServerAcquisition(Acquisition):
    session: ServerSession

    def __init__(
        self, session: ServerSession, settings: Settings, owner: Name, deadline: float
    ) -> None:
        super().__init__(session, settings, owner, deadline)
        self._id = random_id()
        self._is_notified = False
        self._message: bytes | None = None

    async def run(self) -> Lease:
        try:
            while True:
                if lease := await self._wait_for_grant():
                    self.is_settled = True
                    return lease
                self.session.subscriber.remove(self._id)
                self._id = random_id()
        finally:
            self.session.subscriber.remove(self._id)

    async def abandon(self) -> None:
        self.session.subscriber.remove(self._id)
        self._end_request()
        self.is_settled = not self._was_sent
        if self.is_settled:
            return
        expires = self.session.runtime.now() + self._settings.keep_ms / 1000 + self._holder.ttl
        command = self._command(WITHDRAW)
        await self.session.transport.send_even_without_threads(
            Request(self._holder, command, Priority.RELEASE, expires, self._on_withdrawal)
        )
        await self._linger(lambda: self.is_settled)

    async def _wait_for_grant(self) -> Lease | None:
        """Returns None if the id is used up, by a grant that ended before it could be used."""
        subscriber, keep_ms = self.session.subscriber, self._settings.keep_ms
        joins_queue = subscriber.is_running
        first_sent = self.session.runtime.now()
        while self.session.runtime.now() < self._deadline:
            options: Command = ()
            if joins_queue:
                self._is_notified = False
                subscriber.add(self._id, self._on_notification)
                options = (b"QUEUE", keep_ms, b"NOTIFY", subscriber.channel)
            request = await self._send(self._command(options), Priority.ACQUIRE, self._deadline)
            if not request.has_reply:
                break
            match decode_acquire(request.reply):
                case Granted(token):
                    return await self._accept(token, request.sent)
                case NotGranted.ENDED:
                    return None
                case _ if joins_queue:
                    await self._wait_for_notification(request.sent + self._poll_interval())
                    if lease := self._announced_lease(first_sent):
                        return lease
            joins_queue = True
        return await self._last_request()

    def _poll_interval(self) -> float:
        keep = self._settings.keep_ms / 1000
        if self.session.subscriber.is_refused:
            return max(min(keep, self._holder.ttl) / 3, MIN_BACKOFF)
        return keep / 3

    def _takes_announced_grants(self) -> bool:
        # An unclaimed grant can be shorter than the minimum hold.
        return not self._settings.hold_ms

    def _announced_lease(self, first_sent: float) -> Lease | None:
        """The grant in the last notification, unless a third of its lease may have passed."""
        message, holder = self._message, self._holder
        if not message or not message.startswith(self._id.encode()):
            return None
        grant = decode_notification(message, first_sent)
        if not grant or not self._takes_announced_grants():
            return None
        token, kept_until = grant
        now = self.session.runtime.now()
        left = min(kept_until - now, holder.ttl)
        if left < holder.ttl * 2 / 3:
            return None
        term = self._new_term()
        term.start_unclaimed(now, left)
        return Lease(self.session, holder, token, term)

    async def _last_request(self) -> Lease:
        priority = Priority.RELEASE if self._was_sent else Priority.ACQUIRE
        request = await self._send(self._command(WITHDRAW), priority, self._deadline + GRACE)
        if not request.has_reply and self.session.runtime.now() > self._deadline + GRACE + STALL:
            # This process was blocked, so the server may have had no chance to reply.
            self._deadline = self.session.runtime.now() + CANCELLATION_GRACE - GRACE
            request = await self._send(request.command, priority, self._deadline + GRACE)
        if not request.has_reply:
            raise self._failure("no reply from the server")
        reply = decode_acquire(request.reply)
        if not isinstance(reply, Granted):
            self._was_sent = False
            raise busy(self._settings)
        if lease := await self._accept(reply.token, request.sent):
            return lease
        raise self._failure(TOO_SLOW)

    async def _accept(self, token: int, sent: float) -> Lease | None:
        """Turns a grant into a lease that is still running, or releases it."""
        holder, limit = self._holder, self._deadline + GRACE
        if lease := await self._running_lease(token, sent, holder.ttl_ms):
            return lease
        release = await self._send(holder.release(token), Priority.RELEASE, limit)
        if not release.has_reply:
            raise self._failure(TOO_SLOW)
        return None

    def _command(self, options: Command) -> Command:
        return self._holder.acquire(self._id, self._settings.mode + options)

    async def _wait_for_notification(self, next_poll: float) -> None:
        until = min(next_poll, self._deadline)
        while not self._is_notified and (left := until - self.session.runtime.now()) > 0:
            await self._pause(left)

    def _on_notification(self, message: bytes | None) -> None:
        self._message = message
        self._is_notified = True
        self._event.set()

    def _on_withdrawal(self, request: Request) -> None:
        reply = None
        with contextlib.suppress(Exception):
            reply = decode_acquire(request.reply)
        if isinstance(reply, Granted):
            command, expires = (
                self._holder.release(reply.token),
                self.session.runtime.now() + self._holder.ttl,
            )
            self.session.transport.send(
                Request(self._holder, command, Priority.RELEASE, expires, self._on_settled)
            )
        else:
            self._on_settled(request)

    def _on_settled(self, _request: Request) -> None:
        self.is_settled = True
        self._event.set()
