"""The list of scenarios, and what each declares about itself."""

import enum
from collections.abc import Callable
from dataclasses import dataclass


class Load(enum.Enum):
    LIGHT = "mostly waits"
    HEAVY = "keeps a core busy for seconds, so few run at once"
    FULL = "runs alone, and not in CI"


@dataclass(frozen=True)
class Scenario:
    run: Callable
    # A trait that the client must have, and one that it must not have.
    needs: str | None = None
    unless: str | None = None
    # Core scenarios reach the code that differs between the versions of a Redis client.
    core: bool = False
    load: Load = Load.LIGHT

    @property
    def name(self):
        return f"{self.run.__module__.rpartition('.')[2]}.{self.run.__name__}"

    def applies_to(self, target):
        return self.needs in (None, *target.traits) and self.unless not in target.traits


SCENARIOS = []


def scenario(**declared):
    def register(function):
        SCENARIOS.append(Scenario(function, **declared))
        return function

    return register
