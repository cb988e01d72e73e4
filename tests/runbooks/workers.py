"""Runs each case in a process of its own."""

import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from testkit.repeats import Failure, Raised, repeat_once


def run_cases(run, cases, describe, at_once):
    """Exits if a case fails, for which `run` returns a `Raised`. Otherwise returns the results."""
    if not cases:
        sys.exit("no case matches")
    with ProcessPoolExecutor(at_once, max_tasks_per_child=1) as pool:
        results = list(pool.map(run, cases))

        def passes_again(index):
            results[index] = pool.submit(run, cases[index]).result()
            return not isinstance(results[index], Raised)

        failures = [
            Failure(describe(case), it.output, partial(passes_again, index), not it.in_set_up)
            for index, (case, it) in enumerate(zip(cases, results, strict=True))
            if isinstance(it, Raised)
        ]
        if remaining := repeat_once(failures):
            sys.exit("\n".join(f"failed: {failure.name}" for failure in remaining))
    return results
