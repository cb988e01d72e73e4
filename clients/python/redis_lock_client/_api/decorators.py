"""Refuses functions whose work would run after a decorator has released the lock."""

import inspect
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import AbstractAsyncContextManager, AbstractContextManager

ASYNC = "Lock cannot decorate an async function: use AsyncLock"
GENERATOR = (
    "a lock cannot decorate a generator, which runs after the call has ended: lock inside it"
)
LAZY_RESULTS = (Generator, AsyncGenerator, AbstractContextManager, AbstractAsyncContextManager)


def check_blocking(function: Callable[..., object]) -> None:
    if inspect.iscoroutinefunction(function):
        raise TypeError(ASYNC)
    if _is_generator(function):
        raise TypeError(GENERATOR)


def check_async(function: Callable[..., object]) -> None:
    inner = inspect.unwrap(function, stop=inspect.iscoroutinefunction)
    if _is_generator(inner):
        raise TypeError(GENERATOR)
    if not inspect.iscoroutinefunction(inner):
        raise TypeError("AsyncLock can only decorate an async function")


def check_result(function: Callable[..., object], result: object) -> None:
    """Only the result shows whether another decorator has run the work or passed it on."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(ASYNC)
    if isinstance(result, LAZY_RESULTS) and _is_generator(inspect.unwrap(function)):
        raise TypeError(GENERATOR)


def _is_generator(function: object) -> bool:
    return inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)
