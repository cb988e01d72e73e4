"""A command on its way to a server."""

import enum
from collections.abc import Callable
from dataclasses import dataclass

from .commands import Command, Holder


class Priority(enum.IntEnum):
    """The kinds of request, in the order in which they get a connection."""

    RENEWAL = enum.auto()
    RELEASE = enum.auto()
    ACQUIRE = enum.auto()
    # A probe checks that a coordinator is alive, and has a connection of its own.
    PROBE = enum.auto()


@dataclass(eq=False, slots=True)
class Request:
    """A command that is retried after transient errors, until it has a reply, expires or is
    cancelled.
    """

    holder: Holder
    command: Command
    priority: Priority
    # The instant, on the monotonic clock, after which no attempt starts. Expiry does not call
    # `on_reply`.
    expires: float
    # Called with the finished request, usually in the background, and must not block. It is set to
    # None once the request is finished or cancelled.
    on_reply: Callable[[Request], None] | None = lambda _: None
    # If true, the request is never retried, and even a transient error becomes its reply.
    is_single: bool = False
    # The length of the lease that this renewal keeps alive, or 0 if the request is no renewal.
    lease_ms: int = 0
    # How many seconds the caller of a release waits for it, or None if there is no such limit.
    patience: float | None = None
    # Called before each retry, with the cause and the number of failures so far.
    on_failure: Callable[[Exception, int], None] | None = None

    has_reply: bool = False
    # The server's reply, or the error that ended the request.
    reply: object = None
    # When the request last began to wait for a connection.
    queued: float = 0.0
    # When the last attempt was sent; 0 before the first.
    sent: float = 0.0
    failures: int = 0
    # The latest transient error, except that a timeout never replaces an earlier error.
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
        """Stores the reply and calls `on_reply`, unless the request is already finished or
        cancelled.

        Any thread other than the requester's must hold the mutex for this call. A requester that
        sees the reply and then takes the mutex therefore knows that `on_reply` has run.
        """
        if on_reply := self.on_reply:
            self.reply = reply
            self.has_reply = True
            self.on_reply = None
            on_reply(self)
