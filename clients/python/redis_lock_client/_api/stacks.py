"""Finds out what a suspended task is doing.

Some of that state has no public attribute, and is read through `gc.get_referents`.
"""

import asyncio
import gc
import inspect
from types import CodeType, FrameType
from typing import Any

from .._errors import LockLost

# Identifies a frame without keeping its variables alive.
FrameId = tuple[int, CodeType]
# An async generator, and the coroutine that asked it for an item.
Iteration = tuple[FrameId, FrameId]


def enclosing_generators(task: asyncio.Task[Any]) -> list[Iteration]:
    """The async generators that the running task is inside of."""
    found: list[Iteration] = []
    generators: list[FrameId] = []
    frame, root = inspect.currentframe(), _frame_of(task.get_coro())
    while frame:
        code = frame.f_code
        if code.co_flags & inspect.CO_ASYNC_GENERATOR:
            generators.append((id(frame), code))
        elif generators and code.co_name != "__anext__":
            found += [(generator, (id(frame), code)) for generator in generators]
            generators = []
        frame = None if frame is root else frame.f_back
    return found


def is_with_consumer(task: asyncio.Task[Any], iterations: list[Iteration]) -> bool:
    """Whether the task is handling an item of one of these generators.

    A generator that serves as a context manager has no consumer: what started it has returned.
    """
    frames = set()
    awaited = task.get_coro() if iterations else None
    while awaited is not None and not asyncio.isfuture(awaited):
        if frame := _frame_of(awaited):
            frames.add((id(frame), frame.f_code))
        awaited = _awaited_by(awaited)
    return any(consumer in frames and generator not in frames for generator, consumer in iterations)


def is_cleaning_up(awaited: object, old_error: BaseException | None) -> bool:
    """Whether a task, or something that it awaits, is handling a cancellation or a `LockLost`.

    `old_error` and the errors that led to it do not count.
    """
    if isinstance(awaited, asyncio.Future):
        if awaited.cancelled():
            return True
        if isinstance(awaited, asyncio.Task):
            return is_cleaning_up(awaited.get_coro(), old_error)
        # The future that `asyncio.gather` returns lists its tasks in `_children`.
        children = getattr(awaited, "_children", ())
        return bool(children) and all(
            child.done() or is_cleaning_up(child, old_error) for child in children
        )
    if awaited is None:
        return False
    return any(not _led_to(error, old_error) for error in _handled_by(awaited)) or is_cleaning_up(
        _awaited_by(awaited), old_error
    )


def _handled_by(awaited: object) -> list[BaseException]:
    """Returns the cancellations and losses that a coroutine is handling in `except` or `finally`.

    Those are the exceptions that it refers to other than through a local variable.
    """
    parts = gc.get_referents(awaited)
    errors: list[BaseException] = [
        part for part in parts if isinstance(part, (asyncio.CancelledError, LockLost))
    ]
    # A coroutine's referents include its local variables, so remove those.
    if errors and (frame := _frame_of(awaited)):
        in_cells = frame.f_code.co_cellvars + frame.f_code.co_freevars
        for name, value in frame.f_locals.items():
            if isinstance(value, BaseException) and name not in in_cells and value in errors:
                errors.remove(value)
    return errors


def _led_to(error: BaseException, later: BaseException | None) -> bool:
    while later is not None and later is not error:
        later = later.__context__
    return later is error


def _frame_of(awaited: object) -> FrameType | None:
    if inspect.iscoroutine(awaited):
        return awaited.cr_frame
    return awaited.ag_frame if inspect.isasyncgen(awaited) else None


def _awaited_by(awaited: object) -> Any:
    if inspect.iscoroutine(awaited):
        return awaited.cr_await
    if inspect.isasyncgen(awaited):
        return awaited.ag_await
    if inspect.isgenerator(awaited) and awaited.gi_yieldfrom is not None:
        return awaited.gi_yieldfrom
    # Anything else is an iterator that wraps a future or an async generator. Find the wrapped
    # object.
    parts = gc.get_referents(awaited)
    return next(
        (part for part in parts if inspect.isawaitable(part) or inspect.isasyncgen(part)), None
    )
