"""What must hold for every package, by topic. docs/contributing/clients.md has the rules."""

import importlib
import pkgutil

from .registry import SCENARIOS, Load, Reach

__all__ = ["SCENARIOS", "Load", "Reach"]

for topic in pkgutil.iter_modules(__path__):
    importlib.import_module(f"{__name__}.{topic.name}")
