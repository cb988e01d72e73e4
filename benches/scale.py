"""The size of a run: full, or one tiny round that only shows that the benchmarks work."""

import os

# `run.py --smoke` sets the variable before it imports a benchmark. Child processes inherit it.
SMOKE = "REDIS_LOCK_SMOKE" in os.environ


def sized[Size](full: Size, smoke: Size) -> Size:
    return smoke if SMOKE else full
