"""What must hold for every package, by topic. docs/clients.md has the rules."""

import importlib
import pkgutil

from .registry import SCENARIOS, Load

__all__ = ["SCENARIOS", "Load"]

for topic in pkgutil.iter_modules(__path__):
    importlib.import_module(f"{__name__}.{topic.name}")
