"""Schedules the unit of docs/jobs.md with a systemd timer on each host, as that page says."""

import re
import time

import jobs
from lives import readers, start_server

from testkit import guide, wait_until

PERIOD_S = 60
# By default, systemd starts each host's job at its own offset of up to a minute.
LATEST_START_S = 10


def timer_unit():
    (advice,) = re.findall(r"`\[Timer\]`, set only (.*?)\.\*\*", guide.text("jobs.md"))
    schedule, *settings = advice.split("`")[1::2]
    return "\n".join(["[Timer]", f"{schedule}=minutely", *settings, ""])


def last_exit(host):
    """The Unix time at which the service last ended, or 0."""
    show = "systemctl show --value --timestamp=unix --property ExecMainExitTimestamp report"
    return int(host.shell(show).removeprefix("@") or 0)


def last_trigger(host):
    return int(host.shell(f"date -d '{host.unit('report.timer', 'LastTriggerUSec')}' +%s"))


def runs_since(host, start):
    return [second for second in map(int, host.shell("cat runs").split()) if second >= start]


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
            host.write("runs", b"")
            jobs.write_report(host, "date +%s >>runs")
            host.shell(guide.block("jobs.md", "ExecStart="))
            host.shell("sudo tee /etc/systemd/system/report.timer", timer_unit())
            host.shell("sudo systemctl daemon-reload; sudo systemctl start report.timer")

        # The second period shows that the minimum hold has ended in time.
        first = (int(time.time()) // PERIOD_S + 1) * PERIOD_S
        for start in (first, first + PERIOD_S):
            wait_until(
                "every host has had its turn",
                lambda start=start: all(last_exit(host) >= start for host in hosts),
                interval=2,
            )
            assert {host.unit("report", "Result") for host in hosts} == {"success"}
            runs = [run for host in hosts for run in runs_since(host, start)]
            assert len(runs) == 1, runs
            delays = [last_trigger(host) - start for host in hosts]
            assert max(delays) <= LATEST_START_S, delays
