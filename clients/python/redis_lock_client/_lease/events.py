"""The events that an application can listen to, and its listeners."""

import functools
import inspect
import reprlib
from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Literal

from .._errors import logger
from .._protocol.commands import Name
from .._protocol.replies import describe, without_sentinel_settings
from .._runtime.base import Runtime
from .._runtime.dispatcher import dispatcher, flush_at_exit
from .._runtime.threads import call_after_exit_handlers

AcquisitionOutcome = Literal["granted", "busy", "deadlock", "cancelled", "error"]
HoldOutcome = Literal["released", "lost", "exported", "abandoned"]

NOT_PLAIN = (
    "a listener is never awaited or iterated, so it must be a plain function: for async work, let"
    " it call asyncio.run_coroutine_threadsafe"
)


@dataclass(frozen=True)
class AcquisitionEnded:
    """The event for a call that has got its lock, or has failed to, after waiting for `seconds`.

    If the lock was granted, `token` is its fencing token and `error` is None. Otherwise `token` is
    None, and `error` is the exception that ended the wait.
    """

    key: Name
    outcome: AcquisitionOutcome
    seconds: float
    token: int | None
    error: BaseException | None

    def __repr__(self) -> str:
        # Listeners log whole events, and the `repr` of `error` can have a Sentinel's password.
        return without_sentinel_settings(self.__format_fields())

    # rich would take a `__repr__` with this decorator for a generated one, and bypass it.
    @reprlib.recursive_repr()
    def __format_fields(self) -> str:
        names = (field.name for field in fields(AcquisitionEnded))
        values = ", ".join(f"{name}={getattr(self, name)!r}" for name in names)
        return f"{type(self).__qualname__}({values})"


@dataclass(frozen=True)
class HoldEnded:
    """The event for a lock that this process has stopped holding, `seconds` after its grant.

    `cause` says why the lock was lost or abandoned, and is None for the other outcomes.
    """

    key: Name
    outcome: HoldOutcome
    seconds: float
    token: int
    cause: str | None


Event = AcquisitionEnded | HoldEnded

# Each change to this dictionary is one atomic operation, so threads and signal handlers need no
# mutex.
listeners: dict[object, Callable[[Event], object]] = {}


def add_listener(listener: Callable[[AcquisitionEnded | HoldEnded], object]) -> Callable[[], None]:
    """Calls `listener` for each acquisition and each hold that ends in this process.

    Returns a function that removes the listener. An acquisition, a release or an export calls the
    listener before it returns. Other events, such as a loss, arrive on a background thread, also
    under asyncio. An exception of the listener is logged. `async def` raises `TypeError`.
    """
    if not callable(listener):
        raise TypeError(f"listener must be a function, not {listener!r}")
    if _is_lazy(listener) or _is_lazy(type(listener).__call__):
        raise TypeError(NOT_PLAIN)
    _prepare_exit()
    registration = object()
    listeners[registration] = listener

    def remove() -> None:
        listeners.pop(registration, None)

    return remove


@functools.cache
def _prepare_exit() -> None:
    flush_at_exit()
    # The package's stopped threads keep this module alive. Through a listener it would keep the
    # application's globals too, whose finalizers would then never release their locks.
    call_after_exit_handlers(listeners.clear)


def deliver_here(event: Event) -> None:
    """Calls the listeners on this thread, unless one of them is running on it already.

    A signal handler or a finalizer may have interrupted a listener that holds a mutex, as those of
    OpenTelemetry do. A second call on the same thread would then deadlock.
    """
    # Search the stack instead of setting a flag, which a signal's exception could leave set for
    # ever.
    frame = inspect.currentframe()
    while frame and frame.f_code is not _call_listeners.__code__:
        frame = frame.f_back
    if frame:
        deliver_later(event)
    else:
        _call_listeners(event, Exception)


def deliver_later(event: Event) -> None:
    dispatcher().post(functools.partial(_call_listeners, event, BaseException))


async def wait_for_delivery(runtime: Runtime, seconds: float) -> int:
    """Waits up to `seconds` for the events of `deliver_later`, and returns how many are left."""
    return await dispatcher().wait(seconds, runtime.sleep) if listeners else 0


def _call_listeners(event: Event, logged: type[BaseException]) -> None:
    """Calls each listener, and logs exceptions of the class `logged`.

    Any other exception is raised after all listeners have run.
    """
    interrupt = None
    for listener in listeners.copy().values():
        try:
            # `add_listener` cannot recognise a lambda that calls an async function.
            if inspect.iscoroutine(result := listener(event)):
                result.close()
                raise TypeError(NOT_PLAIN)
        except logged as error:
            logger.exception("a lock listener failed: %s", describe(error))
        except BaseException as error:
            interrupt = error
    if interrupt:
        raise interrupt


def _is_lazy(function: object) -> bool:
    checks = inspect.iscoroutinefunction, inspect.isasyncgenfunction, inspect.isgeneratorfunction
    return any(check(function) for check in checks)
