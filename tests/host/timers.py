"""Schedules the unit of docs/jobs.md with a systemd timer on each host, as that page says."""

import re
import time

import jobs
from lives import readers, start_server

from testkit import guide, wait_until

UNIT = "/etc/systemd/system/report"
PERIOD_S = 60
# By default, systemd starts each host's job at its own offset of up to a minute.
MAX_DELAY_S = 15


def timer_unit():
    (advice,) = re.findall(r"`\[Timer\]`, set only (.*?)\.\*\*", guide.text("jobs.md"))
    schedule, *settings = advice.split("`")[1::2]
    return "\n".join(["[Timer]", f"{schedule}=minutely", *settings, ""])


def lines_since(host, name, start):
    """The lines of a file in the home that begin with a Unix time from `start` on.

    This reads from outside the host: any request to systemd makes it fire a late timer at once.
    """
    lines = map(str.split, (host.root / "home/admin" / name).read_text().splitlines())
    return [(int(second) - start, *rest) for second, *rest in lines if int(second) >= start]


def schedule(host):
    """Each run of the job adds a line to `runs`, and each end of the service one to `turns`."""
    for name in ("runs", "turns"):
        host.write(name, b"")
    jobs.write_report(host, "date +%s >>runs")
    host.write("count", b'#!/bin/sh\necho "$(date +%s) $SERVICE_RESULT" >>turns\n', 0o755)
    host.shell(guide.block("jobs.md", "ExecStart="))
    host.shell(f"sudo tee -a {UNIT}.service", "ExecStopPost=/home/admin/count\n")
    host.shell(f"sudo tee {UNIT}.timer", timer_unit())
    host.shell("sudo systemctl daemon-reload; sudo systemctl start report.timer")


def job_runs_once_per_period(options):
    with readers(options, 3, has_tls=False) as everybody:
        primary, hosts = everybody[0], [reader.host for reader in everybody]
        for reader in everybody:
            reader.install(options.package)
        start_server(primary, guide.block("install.md", "loadmodule /"))
        primary.create_user(guide.block("setup.md", "user jobs"))
        for reader in everybody:
            jobs.prepare(reader, primary.url(6379), has_sentinels=False)
        for host in hosts:
            schedule(host)

        # The second period shows that the minimum hold has ended in time.
        first = (int(time.time()) // PERIOD_S + 1) * PERIOD_S
        for start in (first, first + PERIOD_S):
            wait_until(
                "every host has had its turn",
                lambda start=start: all(lines_since(host, "turns", start) for host in hosts),
                interval=1,
            )
            runs = [run for host in hosts for run in lines_since(host, "runs", start)]
            assert len(runs) == 1, runs
            turns = [turn for host in hosts for turn in lines_since(host, "turns", start)]
            assert all(delay <= MAX_DELAY_S and end == "success" for delay, end in turns), turns
