"""The parts of `scripts/test`."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
