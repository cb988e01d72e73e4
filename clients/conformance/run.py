"""Builds the client packages, and runs the scenarios, their own tests and their installs."""

import argparse
import os
import shutil
import sys
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
from installs import install, ways_to_install
from scenarios import SCENARIOS, Load, Reach
from scenarios.steps import SEED
from testkit.repeats import Failure, Raised, repeat_once
from training import train
from trial import Trial
from versions import NEWEST, Extent, Target, all_targets

STEPS = ("build", "scenarios", "tests", "installs")
# Compilers and the packages' own tests keep a core busy.
PACKAGES_AT_ONCE = 3
LOG_TAIL = 4000


def attempt(name, work):
    """Prints the outcome of a piece of work, and returns its error, if any."""
    started = time.monotonic()
    try:
        work()
    except Exception as error:
        raised = Raised.of(error)
        print(f"FAILED {name}\n{raised.output}\n", end="", flush=True)
        return raised
    print(f"ok     {name}  {time.monotonic() - started:.1f} s\n", end="", flush=True)
    return None


class Report:
    def __init__(self):
        self.checked = []
        self.failed = []

    def check(self, name, work, *arguments, is_safety_check=False):
        work = partial(work, *arguments)
        self.checked.append(name)
        if raised := attempt(name, work):
            concerns_safety = is_safety_check and not raised.in_set_up
            self.failed.append(
                Failure(name, raised.output, lambda: not attempt(name, work), concerns_safety)
            )

    def repeat_failures(self):
        self.failed = repeat_once(self.failed)

    def finish(self):
        for name in sorted(failure.name for failure in self.failed):
            print(f"failed: {name}")
        passed = len(self.checked) - len(self.failed)
        print(f"{passed} passed, {len(self.failed)} failed")
        sys.exit(bool(self.failed) or not passed)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("selectors", nargs="*", metavar="PACKAGE[:CLIENT][@VERSION]")
    extent = parser.add_mutually_exclusive_group()
    extent.add_argument("--long", action="store_true", help="all scenarios on all versions")
    extent.add_argument(
        "--sample", action="store_true", help="each scenario on one client of each package"
    )
    parser.add_argument(
        "--only", nargs="+", metavar="WORD", help="just the scenarios with one of these words"
    )
    parser.add_argument(
        "--together", action="store_true", help="just the scenarios in which the packages meet"
    )
    parser.add_argument("--skip", nargs="+", choices=STEPS, default=[], help="steps to leave out")
    parser.add_argument("--jobs", type=int, default=16, help="scenarios that run side by side")
    options = parser.parse_args()
    if options.only or options.together:
        options.skip += ["tests", "installs"]
    if options.sample:
        options.skip += ["installs"]
    return options


def select_targets(options):
    targets = all_targets()
    extent = Extent.LONG if options.long else Extent.SAMPLE if options.sample else Extent.USUAL
    selected = []
    for selector in options.selectors or [""]:
        any_version = "@" in selector
        found = [
            target
            for target in targets
            if target.matches(selector) and (any_version or target.version.extent <= extent)
        ]
        if not found:
            sys.exit(f"{selector!r} matches none of: {' '.join(map(str, targets))}")
        selected += found
    return list(filter(can_build, dict.fromkeys(selected)))


def can_build(target):
    program = target.version.needs
    if program is None or shutil.which(program):
        return True
    if os.environ.get("STRICT") == "1":
        sys.exit(f"{target} needs {program}")
    print(f"left out: {target}, which needs {program}")
    return False


def is_selected(scenario, target, options):
    if not scenario.applies_to(target):
        return False
    if options.together and not scenario.together:
        return False
    only = target.version.only
    if only and not any(word in scenario.name for word in only):
        return False
    if options.only:
        return any(word in scenario.name for word in options.only)
    if only:
        return options.long or scenario.load is not Load.FULL
    is_newest = target.version.name == NEWEST
    if options.long:
        return is_newest or scenario.load is not Load.FULL
    if scenario.load is Load.FULL:
        return False
    if scenario.reach is Reach.VARIANTS:
        return True
    reach = Reach.PACKAGES if options.sample else scenario.reach
    if not is_newest:
        return reach is Reach.VERSIONS and "variant" not in target.traits
    return target in newest_targets(scenario, target.version, reach)


def newest_targets(scenario, version, reach):
    """At least one client of the package, if the scenario applies to any."""
    targets = [Target(version, client) for client in version.clients]
    targets = [target for target in targets if scenario.applies_to(target)]
    distinct = [target for target in targets if "variant" not in target.traits]
    if not distinct or reach is Reach.PACKAGES:
        return one_of(distinct or targets, scenario)
    wrapped = [target for target in distinct if "wrapped" in target.traits]
    return [target for target in distinct if target not in wrapped] + one_of(wrapped, scenario)


def one_of(targets, scenario):
    """Spreads the scenarios over the clients, in the same way for each run."""
    return [targets[zlib.crc32(scenario.name.encode()) % len(targets)]] if targets else []


def select_runs(targets, options):
    """Returns each scenario with the targets that take part in it."""
    firsts = {}
    for target in targets:
        firsts.setdefault(target.version.package, target)
    runs = []
    for scenario in SCENARIOS:
        selected = [target for target in targets if is_selected(scenario, target, options)]
        if not scenario.together:
            runs += [(scenario, [target]) for target in selected]
        elif selected:
            runs.append((scenario, list(firsts.values())))
    return runs


def run_scenario(scenario, targets):
    with Trial(targets) as trial:
        try:
            scenario.run(trial)
        except Exception as error:
            error.add_note(trial.log()[-LOG_TAIL:])
            for crash in trial.crashes():
                error.add_note(crash)
            error.add_note(f"REDIS_LOCK_SEED={SEED}")
            raise


def run_scenarios(report, runs, jobs):
    checks = []

    def submit(pool, load):
        for scenario, targets in runs:
            if (Load.ALONE if targets[0].version.alone else scenario.load) is load:
                name = f"{' '.join(map(str, targets))}  {scenario.name}"
                check = partial(report.check, is_safety_check=scenario.is_safety_check)
                checks.append(pool.submit(check, name, run_scenario, scenario, targets))

    with ThreadPoolExecutor(jobs) as light, ThreadPoolExecutor(max(1, jobs // 5)) as heavy:
        submit(light, Load.LIGHT)
        submit(heavy, Load.HEAVY)
    with ThreadPoolExecutor(max(1, jobs // 3)) as few:
        submit(few, Load.URGENT)
    with ThreadPoolExecutor(1) as alone:
        submit(alone, Load.ALONE)
        submit(alone, Load.FULL)
    # An error in the report itself must not pass for a success.
    for check in checks:
        check.result()


def for_each_version(versions, work):
    """Packages run side by side. The versions of one share a folder, so they take turns."""

    def run_package(package):
        for version in versions:
            if version.package == package:
                work(version)

    packages = dict.fromkeys(version.package for version in versions)
    with ThreadPoolExecutor(PACKAGES_AT_ONCE) as pool:
        # Python's tests take longest, so they start first.
        list(pool.map(run_package, sorted(packages, key=lambda package: package != "python")))


def main():
    options = parse_options()
    targets = select_targets(options)
    versions = list(dict.fromkeys(target.version for target in targets))
    runs = select_runs(targets, options)
    for word in options.only or []:
        if not any(word in scenario.name for scenario, _ in runs):
            sys.exit(f"no scenario of these clients has {word!r} in its name")
    report = Report()

    def build(version):
        script = version.long_build if options.long and version.long_build else version.build
        if options.sample:
            # The gate's tests have no network.
            script += f"\n{version.prepare_tests}"
        report.check(f"{version}  build", version.run, script)
        if options.long and version.training:
            report.check(f"{version}  training", train, version)

    def test_and_install(version):
        if "tests" not in options.skip:
            for command in version.tests:
                report.check(f"{version}  {command.splitlines()[0]}", version.run, command)
        if "installs" not in options.skip and version.name == NEWEST:
            for way in ways_to_install(version.package) if options.long else ["readme"]:
                report.check(f"{version}  install from {way}", install, version, way)

    if "build" not in options.skip:
        for_each_version(versions, build)
        report.repeat_failures()
    if not report.failed:
        if "scenarios" not in options.skip:
            run_scenarios(report, runs, options.jobs)
        for_each_version(versions, test_and_install)
        report.repeat_failures()
    report.finish()


if __name__ == "__main__":
    main()
