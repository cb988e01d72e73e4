"""One call's wait for a lock. It yields a lease, or leaves nothing behind on the server."""

import contextlib
import time

from ._errors import LockBusy, LockClosed
from ._lease import Lease
from ._link import Link
from ._protocol import (
    CANCELLATION_GRACE,
    GRACE,
    MIN_BACKOFF,
    WITHDRAW,
    Claim,
    Command,
    Granted,
    NotGranted,
    decode_acquire,
    decode_notification,
    random_id,
)
from ._request import Priority, Request
from ._settings import Name, Settings

# A timeout that fires later than this shows that the process was blocked.
STALL = 0.02


class Acquisition:
    def __init__(self, link: Link, settings: Settings, owner: Name, deadline: float) -> None:
        self.link = link
        # Whether the server has nothing of this call that the caller does not know about.
        self.is_settled = False
        self._settings = settings
        encode = link.topology.encode
        self._claim = Claim(encode(settings.key), encode(owner), settings.ttl_ms, settings.key)
        self._deadline = deadline
        self._id = random_id()
        self._event = link.runtime.event()
        self._request: Request | None = None
        self._cause: Exception | None = None
        self._was_sent = False
        self._is_notified = False
        self._message: bytes | None = None
        self._is_closed = False

    async def run(self) -> Lease:
        """After an exception the caller has to call `abandon`."""
        try:
            while True:
                if lease := await self._wait_for_grant():
                    self.is_settled = True
                    return lease
                self.link.subscriber.remove(self._id)
                self._id = random_id()
        finally:
            self.link.subscriber.remove(self._id)

    def close(self) -> None:
        self._is_closed = True
        self._event.set()

    async def abandon(self) -> None:
        """Gives up the place or the grant, in the background if that takes long."""
        self.link.subscriber.remove(self._id)
        self._end_request()
        self.is_settled = not self._was_sent
        if self.is_settled:
            return
        expires = time.monotonic() + self._settings.keep_ms / 1000 + self._claim.ttl
        command = self._command(WITHDRAW)
        await self.link.transport.send_surely(
            Request(self._claim, command, Priority.RELEASE, expires, self._on_withdrawal)
        )
        # The program may end at once, and the background with it.
        until = min(time.monotonic() + CANCELLATION_GRACE, self._deadline + GRACE)
        while not self.is_settled and (left := until - time.monotonic()) > 0:
            await self._event.wait(left)

    async def _wait_for_grant(self) -> Lease | None:
        """Returns None if the id is used up, by a grant that ended before it could be used."""
        subscriber, keep_ms = self.link.subscriber, self._settings.keep_ms
        joins_queue = subscriber.is_running
        first_sent = time.monotonic()
        while time.monotonic() < self._deadline:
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
        if self.link.subscriber.is_refused:
            return max(min(keep, self._claim.ttl) / 3, MIN_BACKOFF)
        return keep / 3

    def _announced_lease(self, first_sent: float) -> Lease | None:
        """The grant in the last notification, if enough of it is left to claim it."""
        message, claim = self._message, self._claim
        if not message or not message.startswith(self._id.encode()):
            return None
        if not (grant := decode_notification(message, first_sent)):
            return None
        token, kept_until = grant
        now = time.monotonic()
        left = min(kept_until - now, claim.ttl)
        if left < min(claim.ttl, self._settings.keep_ms / 1000) / 2:
            return None
        return Lease(self.link, claim, token, now + left, is_claimed=False)

    async def _last_request(self) -> Lease:
        priority = Priority.RELEASE if self._was_sent else Priority.ACQUIRE
        request = await self._send(self._command(WITHDRAW), priority, self._deadline + GRACE)
        if not request.has_reply and time.monotonic() > self._deadline + GRACE + STALL:
            # This process was blocked, so the server may have had no chance to reply.
            self._deadline = time.monotonic() + CANCELLATION_GRACE - GRACE
            request = await self._send(request.command, priority, self._deadline + GRACE)
        if not request.has_reply:
            raise self._failure("no reply from the server")
        reply = decode_acquire(request.reply)
        if not isinstance(reply, Granted):
            self._was_sent = False
            raise busy(self._settings)
        if lease := await self._accept(reply.token, request.sent):
            return lease
        raise self._failure("the lease expired before the reply arrived; raise ttl")

    async def _accept(self, token: int, sent: float) -> Lease | None:
        """Turns a grant into a lease that is still running, or releases it."""
        claim, limit = self._claim, self._deadline + GRACE
        if time.monotonic() > sent + claim.ttl / 3:
            until = min(limit, time.monotonic() + claim.ttl)
            renewal = await self._send(claim.renew(token), Priority.RENEWAL, until)
            if renewal.has_reply:
                if renewal.reply != 1:
                    return None
                sent = renewal.sent
        if time.monotonic() < sent + claim.ttl:
            return Lease(self.link, claim, token, sent + claim.ttl)
        release = await self._send(claim.release(token), Priority.RELEASE, limit)
        if not release.has_reply:
            raise self._failure("the lease expired before the reply arrived; raise ttl")
        return None

    def _command(self, options: Command) -> Command:
        return self._claim.acquire(self._id, self._settings.mode + options)

    async def _send(self, command: Command, priority: Priority, until: float) -> Request:
        """Returns when the request has its reply, or the time is over."""
        self._check_open()
        request = Request(self._claim, command, priority, until, lambda _: self._event.set())
        self._request = request
        await self.link.transport.send_as_caller(request, until, self._pause)
        while not request.has_reply and (left := until - time.monotonic()) > 0:
            await self._pause(left)
        self._end_request()
        if request.has_reply:
            self._cause = None
        elif request.cause and not self.link.library.is_timeout(request.cause):
            self._cause = request.cause
        return request

    def _end_request(self) -> None:
        # Under the mutex, a request is either marked as sent or never will be.
        with self.link.runtime.mutex:
            if self._request:
                self._request.cancel()
                self._was_sent |= self._request.sent > 0
                self._request = None

    async def _wait_for_notification(self, next_poll: float) -> None:
        until = min(next_poll, self._deadline)
        while not self._is_notified and (left := until - time.monotonic()) > 0:
            await self._pause(left)

    async def _pause(self, seconds: float) -> None:
        await self._event.wait(seconds)
        self._check_open()

    def _check_open(self) -> None:
        if self._is_closed:
            raise closed(self._settings)

    def _failure(self, reason: str) -> Exception:
        if self._cause:
            return self._cause.with_traceback(None)
        return self.link.library.timeout(f"timeout acquiring {self._settings.key!r}: {reason}")

    def _on_notification(self, message: bytes | None) -> None:
        self._message = message
        self._is_notified = True
        self._event.set()

    def _on_withdrawal(self, request: Request) -> None:
        reply = None
        with contextlib.suppress(Exception):
            reply = decode_acquire(request.reply)
        if isinstance(reply, Granted):
            command, expires = self._claim.release(reply.token), time.monotonic() + self._claim.ttl
            self.link.transport.send(
                Request(self._claim, command, Priority.RELEASE, expires, self._on_settled)
            )
        else:
            self._on_settled(request)

    def _on_settled(self, _request: Request) -> None:
        self.is_settled = True
        self._event.set()


def busy(settings: Settings) -> LockBusy:
    return LockBusy(f"{settings.key!r} was not granted within {settings.wait} seconds")


def closed(settings: Settings) -> LockClosed:
    return LockClosed(f"{settings.key!r} was not granted: the locks of this client are closed")
