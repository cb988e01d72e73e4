"""Puts each example lock through each bad day, and compares with the table of examples/README.md.

usage: python3 tests/clients/run.py bad-days

Each trial has a server of its own. They mostly wait, so all run at once. A holder of `holders`
prints `working` once it has the lock, and works in short steps or in one call until it is told to
finish. Then it checks its lock and prints `checked`, or exits with 76 if it is told of a loss.
"""

import contextlib
import sys
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tools"))
from testkit import Process, ReplyError, Server, flavours, temporary, wait_until  # noqa: E402

HOLDERS = ROOT / "tests/clients/holders"
KEY = "order:17"
# Long enough to leave every step seconds to spare on a busy machine.
LEASE_MS = 20_000
LOST = 76
PATIENCE_S = 60
SETTINGS = ("--appendonly", "yes", "--enable-debug-command", "local")
# Dozens of programs that start at once would starve the short leases of the tests beside this one.
STARTING = threading.Lock()


@dataclass(frozen=True)
class Example:
    # Its command, given the kind of work.
    command: Callable[[str], list[object]]
    # An outage ends when this much of the lease is over: after the first renewal is due, and while
    # the example still tries. Those that can are tried beyond the time of the second renewal.
    outage_ends: float = 0.72


def php(*option: str) -> Callable[[str], list[object]]:
    return lambda work: ["php", HOLDERS / "holder.php", LEASE_MS, work, *option]


WITH_LOCK = ROOT / "examples/redis-cli/with-lock"
EXAMPLES = {
    "shell": Example(lambda work: [WITH_LOCK, KEY, LEASE_MS, 1, HOLDERS / "job", work], 0.3),
    "Ruby": Example(lambda work: ["ruby", HOLDERS / "holder.rb", LEASE_MS, work]),
    "C": Example(lambda work: [ROOT / "target/clients/holder", LEASE_MS, work]),
    "PHP": Example(php()),
    "PHP, `watchdog`": Example(php("watchdog"), 0.4),
}


def until(what: str, condition: Callable[[], object]) -> None:
    wait_until(what, condition, PATIENCE_S, interval=0.1)


@dataclass
class Trial:
    server: Server
    example: Example
    holder: Process

    def end_of_outage(self) -> float:
        left_ms = self.server.call("PTTL", KEY)
        return time.monotonic() + (left_ms - LEASE_MS * (1 - self.example.outage_ends)) / 1000

    def wait_for_refusal(self, code: str, end: float) -> None:
        sleep_until(end)
        # The server's own renewals are no commands, so they leave no trace there.
        if self.example is not EXAMPLES["PHP, `watchdog`"]:
            field = f"errorstat_{code}"
            until(f"a renewal gets {code}", lambda: field in self.server.info("errorstats"))

    def has_job(self) -> bool:
        """Whether a job of with-lock runs. One that has ended may be left as a zombie."""
        try:
            pid = int((self.server.home / "holder/job.pid").read_text())
            return ") Z " not in Path(f"/proc/{pid}/stat").read_text()
        except FileNotFoundError, ProcessLookupError:
            return False


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def restart(trial: Trial) -> None:
    end = trial.end_of_outage()
    trial.server.shut_down(save=False)
    sleep_until(end)
    trial.server.start_again()


def loading(trial: Trial) -> None:
    server = trial.server
    # The server answers between keys, and loads slowly until the delay is taken away.
    server.call("DEBUG", "POPULATE", 1000, "filler", 1100)
    server.call("CONFIG", "SET", "rdbcompression", "no", "key-load-delay", 50_000)
    server.call("CONFIG", "SET", "loading-process-events-interval-bytes", 1024)
    end = trial.end_of_outage()
    with contextlib.closing(server.connect()) as reloader:
        reloader.send(["DEBUG RELOAD"])
        trial.wait_for_refusal("LOADING", end)
        assert server.info("persistence")["loading"] == "1"
        server.call("CONFIG", "SET", "key-load-delay", 0)
        reloader.read()


def no_replicas(trial: Trial) -> None:
    end = trial.end_of_outage()
    trial.server.call("CONFIG", "SET", "min-replicas-to-write", 1)
    trial.wait_for_refusal("NOREPLICAS", end)
    trial.server.call("CONFIG", "SET", "min-replicas-to-write", 0)


def dropped_connection(trial: Trial) -> None:
    # Ruby connects for its first renewal.
    if trial.example is EXAMPLES["Ruby"]:
        until("Ruby has renewed", lambda: len(trial.server.call("CLIENT", "LIST").splitlines()) > 2)
    trial.server.call("CLIENT", "KILL", "TYPE", "normal")


def long_call(trial: Trial) -> None:
    until("the call has begun", lambda: trial.server.info("clients")["blocked_clients"] == "1")


def deleted_lock(trial: Trial) -> None:
    assert trial.server.call("DEL", KEY) == 1


def killed_process(trial: Trial) -> None:
    trial.holder.stop()
    until("the job has ended", lambda: not trial.has_job())


Day = Callable[[Trial], None]
DAYS: dict[str, Day] = {
    "a restart that keeps the lock": restart,
    "`LOADING` for a while": loading,
    "`NOREPLICAS` for a while": no_replicas,
    "a dropped connection": dropped_connection,
    "one call that outlasts the lease": long_call,
    "the lock is deleted": deleted_lock,
    "the process is killed": killed_process,
}


def outcome(trial: Trial, day: Day) -> str:
    server, holder = trial.server, trial.holder
    assert holder.poll() is None
    day(trial)
    # Only a renewal after the trouble keeps this rival out.
    wait_ms = max(0, server.call("PTTL", KEY)) + 1500
    is_taken = server.call("LOCK.ACQUIRE", KEY, "rival", 60_000, "BLOCK", wait_ms) is not None
    if day is killed_process:
        return "expires" if is_taken else "stays locked"
    if is_taken:
        # with-lock has no check: it stops its job.
        until("the job is stopped", lambda: not trial.has_job())
    (server.home / "holder/finish").touch()
    server.call("RPUSH", "finish", "now")
    status, has_checked = holder.wait(PATIENCE_S), "checked" in holder.log()
    if is_taken:
        assert status == LOST and not has_checked, f"not told of the loss: status {status}"
        return "lost"
    assert status == 0 and has_checked, f"kept, but status {status}"
    assert server.call("EXISTS", KEY) == 0, "not released"
    return "kept"


def failure(title: str, example: Example, day: Day, expected: str) -> str | None:
    with contextlib.ExitStack() as stack:
        with STARTING:
            flavour = flavours.newest("redis")
            server = stack.enter_context(temporary(Server, *SETTINGS, flavour=flavour))
            home = server.home / "holder"
            home.mkdir()
            command = example.command("call" if day is long_call else "steps")
            holder = Process(command, home, {"REDIS_PORT": str(server.port)})
            stack.callback(holder.stop)
            until(
                "the holder works", lambda: "working" in holder.log() or holder.poll() is not None
            )
        try:
            found = outcome(Trial(server, example, holder), day)
        except AssertionError, OSError, ReplyError:
            found = traceback.format_exc()
        return None if found == expected else f"{title}: {found}, not {expected}\n{holder.log()}"


def promised() -> dict[tuple[str, str], str]:
    """The cells of the page's table, by day and example."""
    section = (ROOT / "examples/README.md").read_text().split("\n## Bad days\n")[1]
    lines = section[section.index("|") :].split("\n\n")[0].splitlines()
    head, _, *rows = ([cell.strip(" *") for cell in line.split("|")[1:-1]] for line in lines)
    return {
        (day, name): cell
        for day, *cells in rows
        for name, cell in zip(head[1:], cells, strict=True)
    }


def main() -> None:
    table = promised()
    assert set(table) == {(day, name) for day in DAYS for name in EXAMPLES}, "the table differs"
    trials = [
        (f"{name}, {day}", EXAMPLES[name], DAYS[day], cell) for (day, name), cell in table.items()
    ]
    trials.append(("PHP with retries, a restart", Example(php("retries")), restart, "kept"))
    with ThreadPoolExecutor(len(trials)) as pool:
        runs = [pool.submit(failure, *trial) for trial in trials]
    if failures := [found for run in runs if (found := run.result())]:
        sys.exit("\n".join(failures))
    print(f"{len(trials)} trials: ok")


main()
