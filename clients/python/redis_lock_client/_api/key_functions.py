"""Support for a lock whose key is a function of the decorated call's arguments."""

import inspect
from collections.abc import Callable
from typing import NoReturn

from .holds import Holds

# This is used as the key while the other settings are checked. It never reaches a server.
PLACEHOLDER = "<function>"
ONLY_DECORATOR = (
    "a lock whose key is a function is only a decorator: to use it as a lock, give it the key"
    " itself"
)


class NoHolds(Holds):
    """Refuses `token`, `release` and the like on a decorator, where each call has its own lock."""

    def visible(self) -> NoReturn:
        raise TypeError(ONLY_DECORATOR)


def check_key_function(function: Callable[..., object]) -> None:
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError("the function that makes the key cannot be async: use def or lambda")
