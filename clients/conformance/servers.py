"""The name under which the Python package's released tests import the test kit's server."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
from testkit import Server

__all__ = ["Server"]
