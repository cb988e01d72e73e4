"""Turns one acquisition, and the hold that follows it, into exactly one event each."""

import contextlib
from collections.abc import Iterator

from .._errors import Deadlock, LockBusy
from .._protocol.commands import Name
from .._protocol.replies import describe
from .._runtime.threads import is_package_thread
from .._transport.scheduler import DROPPED
from .._transport.session import Session
from . import events
from .events import AcquisitionEnded, AcquisitionOutcome, HoldEnded, HoldOutcome


class Watch:
    """The state behind the events of one acquisition. It is created only if there is a listener.

    A watch must not refer to its lease, which has to become garbage when the application drops the
    lock object.
    """

    def __init__(self, session: Session, key: Name) -> None:
        self._session = session
        self._key = key
        self._asked_at = self._granted_at = session.runtime.now()
        self._token = 0
        self._is_announced = False
        self._is_postponed = False
        # A release, a timer and a signal handler may each report an end. The first entry counts.
        self._endings: list[HoldEnded] = []
        # This gets one item once the grant's event has been delivered. The thread that pops the
        # item delivers the hold's event, so that happens only once and in order.
        self._may_deliver: list[None] = []

    @property
    def token(self) -> int:
        return self._token

    def begin_hold(self, token: int) -> None:
        self._token, self._granted_at = token, self._session.runtime.now()

    def announce_grant(self) -> None:
        """Delivers the event of the grant.

        If this raises, as after Ctrl-C in a listener, the caller must release the lock.
        """
        waited = self._granted_at - self._asked_at
        event = AcquisitionEnded(self._key, "granted", waited, self._token, None)
        try:
            self._is_announced = True
            self._deliver(event, on_caller=True)
        finally:
            self._may_deliver.append(None)
            self._deliver_ending(on_caller=False)

    def fail(self, error: BaseException, outcome: AcquisitionOutcome | None = None) -> None:
        """Reports that the acquisition ends with `error`.

        By default the outcome follows from the error's class.
        """
        if self._is_announced:
            self.abandon(error)
            return
        waited = self._session.runtime.now() - self._asked_at
        event = AcquisitionEnded(self._key, outcome or _outcome_of(error), waited, None, error)
        # `GeneratorExit` usually means that the garbage collector is closing the coroutine, in the
        # middle of unrelated code.
        self._deliver(event, on_caller=not isinstance(error, GeneratorExit))

    def end(self, outcome: HoldOutcome, cause: str | None = None, on_caller: bool = False) -> None:
        """Reports the end of the hold. Only the first call counts."""
        held = self._session.runtime.now() - self._granted_at
        self._endings.append(HoldEnded(self._key, outcome, held, self._token, cause))
        self._deliver_ending(on_caller)

    def abandon(self, error: BaseException) -> None:
        """Reports that the hold was given up because of `error`, without a confirmed release."""
        # After a signal's exception the release may still be unsent, and no listener may delay it.
        is_sent = isinstance(error, Exception) and self._session.library.is_own(error)
        self.end("abandoned", describe(error), on_caller=is_sent)

    def on_drop(self) -> None:
        self.end("abandoned", DROPPED)

    def _deliver_ending(self, on_caller: bool) -> None:
        if self._endings and not self._is_postponed:
            try:
                self._may_deliver.pop()
            except IndexError:
                return
            self._deliver(self._endings[0], on_caller)

    def _deliver(self, event: events.Event, on_caller: bool) -> None:
        if self._session.is_inherited or not events.listeners:
            return
        # Never call a listener under the mutex or on a worker. The caller may be a signal handler,
        # or a hook of the Redis client.
        if on_caller and self._session.can_wait() and not is_package_thread():
            events.deliver_here(event)
        else:
            events.deliver_later(event)


@contextlib.contextmanager
def postponing(watches: list[Watch]) -> Iterator[None]:
    """Holds back the events of these holds until the block ends."""
    try:
        for watch in watches:
            watch._is_postponed = True
        yield
        for watch in watches:
            watch._is_postponed = False
            watch._deliver_ending(on_caller=True)
    finally:
        for watch in watches:
            watch._is_postponed = False
            watch._deliver_ending(on_caller=False)


def watch_if_observed(session: Session, key: Name) -> Watch | None:
    return Watch(session, key) if events.listeners else None


def _outcome_of(error: BaseException) -> AcquisitionOutcome:
    if isinstance(error, Deadlock):
        return "deadlock"
    if isinstance(error, LockBusy):
        return "busy"
    return "error" if isinstance(error, Exception) else "cancelled"
