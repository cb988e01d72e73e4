"""Runs benchmarks one after another, saves each result at once, and goes on after a failure."""

import dataclasses
import doctest
import functools
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any

from catalogue import BY_LANGUAGE, BY_SERVER, STANDALONE, servers_of
from clients import timeline
from clients.languages import BARE, OURS, build_side_by_side
from report import figures, headline, headline_plot, pages, provenance, results
from scale import SMOKE


def failures(found: Any, name: str = "") -> Iterator[str]:
    """The libraries that failed, anywhere in the figures of a part."""
    if isinstance(found, dict):
        if "failed" in found:
            yield name
        for key, value in found.items():
            yield from failures(value, key)


@dataclasses.dataclass
class Runner:
    servers: list[str]
    languages: list[str]
    update: bool
    failed: list[str] = dataclasses.field(default_factory=list)
    recorded: results.Results = dataclasses.field(default_factory=results.load)

    def run(self, name: str) -> None:
        if name in BY_LANGUAGE:
            # The other parts already run all that the workers can do.
            languages = self.languages[:1] if SMOKE and name == "killed" else self.languages
            build_side_by_side(languages)
            for language in languages:
                measure = functools.partial(BY_LANGUAGE[name], self.servers[0], language)
                self.attempt(f"{name} {language}", self.record, name, language, measure)
        elif name in BY_SERVER:
            for server in servers_of(name, self.servers):
                measure = functools.partial(BY_SERVER[name], server)
                self.attempt(f"{name} {server}", self.record, name, server, measure)
        else:
            self.attempt(name, STANDALONE[name], self.servers, self.update)

    def check_arithmetic(self) -> None:
        for module in (timeline, figures, headline, headline_plot, provenance):
            if doctest.testmod(module).failed:
                self.failed.append(module.__name__)

    def attempt(self, title: str, work: Callable[..., None], *arguments: object) -> None:
        started = time.monotonic()
        try:
            work(*arguments)
        except Exception:
            traceback.print_exc()
            self.failed.append(title)
        verdict = "FAILED" if title in self.failed else "ok"
        print(f"{verdict:7}{title}  {time.monotonic() - started:.1f} s", flush=True)

    def record(self, part: str, subject: str, measure: Callable[[], object]) -> None:
        """Measures a part for one language or server, and replaces its figures on the pages."""
        # Counts of instructions do not depend on what else runs.
        was_busy = not SMOKE and part != "others" and results.is_machine_busy()
        found = measure()
        server = self.servers[0] if part in BY_LANGUAGE else subject
        entries = self.recorded.setdefault(part, {})
        if part in BY_SERVER:
            for outdated in entries.keys() - servers_of(part, self.servers):
                del entries[outdated]
        entries[subject] = {
            **results.conditions(part, subject),
            "server": server,
            "busy": was_busy,
            "figures": results.rounded(found),
        }
        if SMOKE:
            # The figures mean nothing, but the pages must be able to show them.
            pages.rendered(self.recorded)
        else:
            results.save(self.recorded)
            pages.write(self.recorded)
        # A rival's failure is a result. Its default timeouts can also expire on a loaded machine.
        if ours := [name for name in failures(found) if name.startswith((OURS, BARE))]:
            raise RuntimeError(f"failed: {', '.join(ours)}")
