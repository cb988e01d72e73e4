"""The list of scenarios, and what each declares about itself."""

import enum
from collections.abc import Callable
from dataclasses import dataclass


class Load(enum.Enum):
    LIGHT = "mostly waits"
    HEAVY = "keeps a core busy for seconds, so few run at once"
    URGENT = "needs the driver to react within a second, so it runs after the crowd"
    ALONE = "needs the whole machine"
    FULL = "runs alone, only in the long run, and only on the newest versions"


class Reach(enum.IntEnum):
    """The targets on which `make test-clients` runs a scenario. The long run takes all.

    The gate's sample takes one client of each package, unless the reach is VARIANTS.
    """

    # One client of each package, for logic that its clients share. They take turns.
    PACKAGES = 1
    # Each client in its newest version. Of a package's clients with tracing or hooks (the trait
    # "wrapped"), only one runs the scenario.
    CLIENTS = 2
    # The oldest versions too, for code that depends on the version.
    VERSIONS = 3
    # Also the clients that share their adapter with another.
    VARIANTS = 4


@dataclass(frozen=True)
class Scenario:
    run: Callable
    # A trait that the client must have, and those that it must not have, separated by spaces.
    needs: str | None = None
    unless: str = ""
    reach: Reach = Reach.CLIENTS
    load: Load = Load.LIGHT
    # Runs once, with drivers of all selected packages.
    together: bool = False
    # A failure can mean a second holder or a missed loss, so the gate never repeats it.
    safety: bool = False

    @property
    def name(self):
        return f"{self.run.__module__.rpartition('.')[2]}.{self.run.__name__}"

    @property
    def is_safety_check(self):
        return self.safety or self.name.startswith(("exclusion.", "loss."))

    def applies_to(self, target):
        is_ruled_out = not target.traits.isdisjoint(self.unless.split())
        return self.needs in (None, *target.traits) and not is_ruled_out


SCENARIOS = []


def scenario(**declared):
    def register(function):
        SCENARIOS.append(Scenario(function, **declared))
        return function

    return register
