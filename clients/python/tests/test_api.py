"""The public API is the one in api.txt. `UPDATE=1` writes that file anew."""

import dataclasses
import inspect
import os
import pathlib
import pickle
import re
import types

import redis_lock_client
from redis_lock_client import compat, testing

LIST = pathlib.Path(__file__).parents[1] / "api.txt"
HIDDEN = {"BaseLock", "BaseMultiLock", "SessionSource"}
SPECIAL = {"__init__", "__call__", "__enter__", "__exit__", "__aenter__", "__aexit__"}


def is_own(kind):
    return kind.__module__.startswith("redis_lock_client")


def describe_function(name, function):
    """Yields one line for each parameter, so that adding a parameter changes no other line."""
    signature = inspect.signature(function)
    kind = "async def" if inspect.iscoroutinefunction(function) else "def"
    yield f"{name}: {kind} -> {inspect.formatannotation(signature.return_annotation)}"
    for position, each in enumerate(signature.parameters.values()):
        if each.name not in ("self", "cls"):
            yield f"{name}({'*' if each.kind is each.KEYWORD_ONLY else position}, {each})"


def describe_class(name, kind):
    bases = [base for base in kind.__mro__[1:-1] if base.__name__ not in HIDDEN]
    yield f"{name}: class({', '.join(base.__name__ for base in bases)})"
    members = {each for base in filter(is_own, kind.__mro__) for each in vars(base)}
    if dataclasses.is_dataclass(kind):
        yield from (f"{name}.{field.name}: field" for field in dataclasses.fields(kind))
    for member in sorted(each for each in members if each[0] != "_" or each in SPECIAL):
        value = getattr(kind, member)
        if isinstance(value, property):
            yield f"{name}.{member}: property -> {value.fget.__annotations__['return'].__name__}"
        elif callable(value):
            yield from describe_function(f"{name}.{member}", value)
        else:
            yield f"{name}.{member} = {value!r}"


def describe_api():
    for prefix, module in ("", redis_lock_client), ("compat.", compat), ("testing.", testing):
        for name in module.__all__:
            value = getattr(module, name)
            if isinstance(value, types.UnionType):
                yield f"{name} = {' | '.join(each.__name__ for each in value.__args__)}"
                continue
            describe = describe_class if inspect.isclass(value) else describe_function
            for line in describe(prefix + name, value):
                yield re.sub(r"redis_lock_client[.\w]*\.|typing\.|collections\.abc\.", "", line)


def test_the_api_is_the_listed_one():
    lines = list(describe_api())
    if os.environ.get("UPDATE"):
        LIST.write_text("\n".join(lines) + "\n")
    assert lines == LIST.read_text().splitlines()


def test_pickles_name_the_modules_of_the_previous_release():
    """Task queues pass errors and results between processes that run different releases."""
    errors = "Deadlock", "LockBusy", "LockClosed", "LockError", "LockLost", "QueueFull"
    for module, names in {"_errors": errors, "_info": ("Grant", "LockInfo")}.items():
        for name in names:
            old = f"credis_lock_client.{module}\n{name}\n.".encode()
            assert pickle.loads(old) is getattr(redis_lock_client, name)
            assert pickle.loads(old).__module__ == f"redis_lock_client.{module}"
    timed = pickle.loads(b"credis_lock_client._errors\nTimedDeadlock\n.")
    assert issubclass(timed, redis_lock_client.Deadlock)
