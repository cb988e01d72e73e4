"""One LOCK.QACQUIRE request.

The request is not safe to resend. Each attempt therefore has a unique owner, by which it can be
released.
"""

import math
from collections.abc import Callable

from .._protocol.commands import Command, Holder
from .._protocol.constants import ATTEMPT_TIMEOUT
from .._protocol.info import decode_info, text_of
from .._protocol.replies import code_of
from .._protocol.request import Priority, Request
from .._runtime.base import Event
from .._transport.session import QuorumSession

# If this many probes in a row find the lock free or held by this attempt, the blocked connection is
# considered dead.
IDLE_PROBES = 3
# How many seconds a probe may wait behind the probes for other keys.
PROBE_EXPIRY = 5.0


class Attempt:
    def __init__(
        self,
        session: QuorumSession,
        holder: Holder,
        options: Command,
        event: Event,
        is_client_closed: Callable[[], bool],
    ) -> None:
        command = ("LOCK.QACQUIRE", holder.key, holder.owner, holder.ttl_ms, *options)
        self.request = Request(
            holder, command, Priority.ACQUIRE, math.inf, self._on_reply, is_single=True
        )
        self.coordinator = session.transport.current
        # The error that shows that no reply will come, once there is one.
        self.failure: Exception | None = None
        self._session = session
        self._holder = holder
        self._event = event
        self._is_client_closed = is_client_closed
        self._is_abandoned = False
        self._last_release: Request | None = None
        self._probe: Request | None = None
        self._idle_probes = 0

    @property
    def is_undone(self) -> bool:
        with self._session.runtime.mutex:
            release = self._last_release
            return not release or (release.has_reply and self.request.has_reply)

    def probe(self) -> None:
        """Checks the coordinator with LOCK.QINFO, because a blocked connection is silent even if it
        is dead.
        """
        if not self._probe or not self._probe.is_wanted(self._session.runtime.now()):
            holder, until = self._holder, self._session.runtime.now() + PROBE_EXPIRY
            self._probe = Request(
                holder, holder.info(), Priority.PROBE, until, self._on_probe, is_single=True
            )
            self._session.transport.send_to(self.coordinator, self._probe)

    def abandon(self) -> None:
        """Gives up the attempt.

        Any lock that it was or will be granted is released in the background.
        """
        with self._session.runtime.mutex:
            if self._is_abandoned:
                return
            self._is_abandoned = True
            self.request.expires = 0.0
            if self.may_hold:
                has_moved_on = self._session.transport.current != self.coordinator
                has_failed, first = has_moved_on or self.failure is not None, self.release()
                self._session.runtime.call_later(
                    ATTEMPT_TIMEOUT, lambda: self._release_again(first, has_failed)
                )
            elif self._lacked_quorum:
                self._session.stranded.add(self._holder, self._is_client_closed)

    @property
    def may_hold(self) -> bool:
        request = self.request
        is_refusal = request.has_reply and (
            request.reply is None or self._session.library.is_reply(request.reply)
        )
        return request.sent > 0 and not is_refusal

    @property
    def _lacked_quorum(self) -> bool:
        reply, library = self.request.reply, self._session.library
        if not isinstance(reply, Exception):
            return False
        return code_of(reply) == "NOQUORUM" and library.is_transient(reply)

    def release(self) -> Request:
        holder, expires = self._holder, self._session.runtime.now() + self._holder.ttl
        self._last_release = release = Request(
            holder, holder.release(None), Priority.RELEASE, expires, lambda _: self._event.set()
        )
        self._session.transport.send(release)
        return release

    def _release_again(self, first: Request, has_failed: bool) -> None:
        if self._session.is_inherited:
            return
        # The first release may have overtaken the request.
        self.release()
        is_answered = self.request.has_reply and not isinstance(self.request.reply, Exception)
        # If the attempt was cancelled, only the result of the first release shows whether the
        # coordinator is healthy.
        is_healthy = not has_failed and first.has_reply and not first.failures
        if self.may_hold and not is_answered and not is_healthy:
            self._session.abandoned.add(self._holder, self._is_client_closed)

    def _on_reply(self, _request: Request) -> None:
        with self._session.runtime.mutex:
            if self._is_abandoned and self.may_hold:
                self.release()
        self._event.set()

    def _on_probe(self, probe: Request) -> None:
        library = self._session.library
        if not isinstance(probe.reply, Exception):
            info, owner = decode_info(self._holder.name, probe.reply), text_of(self._holder.owner)
            is_idle = not info.locked or any(grant.owner == owner for grant in info.grants)
            self._idle_probes = self._idle_probes + 1 if is_idle else 0
            if self._idle_probes >= IDLE_PROBES:
                self.failure = library.timeout("timeout waiting for a lock that nobody else holds")
        elif library.is_transient(probe.reply):
            self.failure = probe.reply
        self._event.set()
