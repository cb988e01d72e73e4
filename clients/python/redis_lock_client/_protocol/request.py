"""A command on its way to a server."""

import enum
from collections.abc import Callable
from dataclasses import dataclass

from .commands import Command, Holder


class Priority(enum.IntEnum):
    """In the order in which requests get a connection."""

    RENEWAL = enum.auto()
    RELEASE = enum.auto()
    ACQUIRE = enum.auto()
    # Tests a coordinator, on a connection of its own.
    PROBE = enum.auto()


@dataclass(eq=False, slots=True)
class Request:
    """Sent again after transient errors, until it has a reply, expires or is cancelled."""

    holder: Holder
    command: Command
    priority: Priority
    # On the monotonic clock. No attempt starts later, and nobody is told of the expiry.
    expires: float
    # Called in the background, and must not block. None once the request is over.
    on_reply: "Callable[[Request], None] | None" = lambda _: None
    # Whether there is one attempt only, whose error is the reply even if it is transient.
    is_single: bool = False
    # For a renewal: the length of the lease that depends on it.
    lease_ms: int = 0
    # For a release: for how many seconds its caller waits, if that is limited.
    patience: float | None = None
    # Gets the cause and the number of failures before each retry.
    on_failure: Callable[[Exception, int], None] | None = None

    has_reply: bool = False
    # A value, or an error that is not transient.
    reply: object = None
    # When it last began to wait for a connection.
    queued: float = 0.0
    # When the last attempt was sent; 0 before the first.
    sent: float = 0.0
    failures: int = 0
    # The most telling of the transient errors.
    cause: Exception | None = None
    redirections: int = 0
    needs_asking: bool = False

    def is_wanted(self, now: float) -> bool:
        return self.on_reply is not None and now < self.expires

    def cancel(self) -> None:
        self.on_reply = None

    def note_failure(self, error: Exception, is_timeout: bool) -> None:
        self.failures += 1
        if self.cause is None or not is_timeout:
            self.cause = error
        if self.on_failure and self.on_reply:
            self.on_failure(self.cause, self.failures)

    def finish(self, reply: object) -> None:
        """Does nothing once the request is over, so that its outcome stays as the caller saw it.

        Other threads than the caller's hold the mutex for this. A caller that finds the reply and
        then takes the mutex can rely on what `on_reply` has made of it.
        """
        if on_reply := self.on_reply:
            self.reply = reply
            self.has_reply = True
            self.on_reply = None
            on_reply(self)
