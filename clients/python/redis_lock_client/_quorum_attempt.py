"""One LOCK.QACQUIRE. It cannot be sent again, so it has an owner of its own to be undone by."""

import time

from ._info import decode_info, text_of
from ._link import QuorumLink
from ._protocol import ATTEMPT_TIMEOUT, Claim, Command
from ._request import Priority, Request
from ._runtime import Event

# After so many probes in a row that find nothing to wait for, the blocked connection is dead.
IDLE_PROBES = 3
# How long a probe may wait behind those of other keys.
PROBE_EXPIRY = 5.0


class Attempt:
    def __init__(
        self, link: QuorumLink, claim: Claim, options: Command, until: float, event: Event
    ) -> None:
        command = ("LOCK.QACQUIRE", claim.key, claim.owner, claim.ttl_ms, *options)
        self.request = Request(
            claim, command, Priority.ACQUIRE, until, self._on_reply, is_single=True
        )
        self.coordinator = link.transport.current
        # Why no reply is to be expected any more.
        self.failure: Exception | None = None
        self._link = link
        self._claim = claim
        self._event = event
        self._is_abandoned = False
        self._last_release: Request | None = None
        self._probe: Request | None = None
        self._idle_probes = 0

    @property
    def is_undone(self) -> bool:
        with self._link.runtime.mutex:
            release = self._last_release
            return not release or (release.has_reply and self.request.has_reply)

    def probe(self) -> None:
        """Tests the coordinator, since a blocked connection is silent whether it lives or not."""
        if not self._probe or not self._probe.is_wanted(time.monotonic()):
            claim, until = self._claim, time.monotonic() + PROBE_EXPIRY
            self._probe = Request(
                claim, claim.info(), Priority.ACQUIRE, until, self._on_probe, is_single=True
            )
            self._link.transport.send_to(self.coordinator, self._probe)

    def abandon(self) -> None:
        """Releases, in the background, whatever the request has been or will be granted."""
        with self._link.runtime.mutex:
            if self._is_abandoned:
                return
            self._is_abandoned = True
            self.request.expires = 0.0
            if self._may_hold():
                self._release()
                # The first release may overtake the request.
                self._link.runtime.call_later(ATTEMPT_TIMEOUT, self._release)

    def _may_hold(self) -> bool:
        request = self.request
        is_refusal = request.has_reply and (
            request.reply is None or self._link.library.is_reply(request.reply)
        )
        return request.sent > 0 and not is_refusal

    def _release(self) -> None:
        claim, expires = self._claim, time.monotonic() + self._claim.ttl
        self._last_release = Request(
            claim, claim.release(None), Priority.RELEASE, expires, lambda _: self._event.set()
        )
        self._link.transport.send(self._last_release)

    def _on_reply(self, _request: Request) -> None:
        with self._link.runtime.mutex:
            if self._is_abandoned and self._may_hold():
                self._release()
        self._event.set()

    def _on_probe(self, probe: Request) -> None:
        library = self._link.library
        if not isinstance(probe.reply, Exception):
            info, owner = decode_info(self._claim.name, probe.reply), text_of(self._claim.owner)
            is_idle = not info.locked or any(grant.owner == owner for grant in info.grants)
            self._idle_probes = self._idle_probes + 1 if is_idle else 0
            if self._idle_probes >= IDLE_PROBES:
                self.failure = library.timeout("timeout waiting for a lock that nobody else holds")
        elif library.is_transient(probe.reply):
            self.failure = probe.reply
        self._event.set()
