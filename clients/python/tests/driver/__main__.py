"""The driver of the conformance suite: clients/conformance/README.md says what it does."""

import asyncio
import json
import sys

from .tasks import Tasks
from .threads import Threads

first = json.loads(sys.stdin.readline())
if first["client"].endswith("asyncio"):
    asyncio.run(Tasks().main(first))
else:
    Threads().main(first)
