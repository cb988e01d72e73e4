"""Follows docs/jobs.md under a real cron and a real systemd."""

from reader import JOB_PASSWORD

from testkit import guide, wait_until

OPTIONS = "-n -E 0 --at-least 30s "


def prepare(reader, urls, has_sentinels):
    lines = guide.block("jobs.md", "REDIS_LOCK_USER=").replace("redis://10.0.0.2:6379", urls)
    if has_sentinels:
        # They have no password.
        lines += guide.block("jobs.md", "REDIS_LOCK_SENTINEL=").splitlines(keepends=True)[0]
    if reader.has_tls:
        lines += guide.block("jobs.md", "CACERT=").replace("/home/jobs", "/home/admin")
    reader.host.shell(guide.block("jobs.md", "install -m"))
    reader.host.shell("cat >>redis-lock.env", guide.with_password(lines, JOB_PASSWORD))


def write_report(host, rest=""):
    host.write("token", b"")
    host.write("report", f'#!/bin/sh\necho "$LOCK_TOKEN" >token\n{rest}\n'.encode(), 0o755)


def wait_for_report(host):
    wait_until("the report runs", lambda: host.shell("cat token").isdigit(), interval=1)


def run_from_cron(host, primary):
    write_report(host)
    host.shell("crontab -", f"* * * * * {guide.block('jobs.md', 'set -a')}")
    wait_for_report(host)
    host.shell("crontab -r")
    primary.call("DEL job:report")


def start_service(host, is_daemon=True):
    unit = guide.block("jobs.md", "ExecStart=")
    assert OPTIONS in unit
    write_report(host, "exec sleep infinity" * is_daemon)
    host.shell(unit.replace(OPTIONS, "") if is_daemon else unit)
    host.shell("sudo systemctl daemon-reload; sudo systemctl start report")


def result(host):
    wait_until("the service ends", lambda: host.unit("report", "MainPID") == "0", interval=0.5)
    return host.unit("report", "Result")


def stop_service(host):
    host.shell("sudo systemctl stop report")
    assert result(host) == "success", "a stop is no failure"


def upgrade_program(host):
    """needrestart has to see an outdated daemon, although its parent is `run`."""
    before = host.unit("report", "MainPID")
    host.shell("sudo sed -i '' /bin/sleep; sudo needrestart")
    assert host.unit("report", "MainPID") not in (before, "0")


def run_as_service(host, primary):
    start_service(host, is_daemon=False)
    assert result(host) == "success"
    wait_for_report(host)

    # The minimum hold of that run makes this one wait.
    primary.call("PEXPIRE job:report 60000")
    start_service(host)
    primary.wait_for("lock_waiters", "1")
    stop_service(host)
    primary.wait_for("lock_waiters", "0")
    primary.call("DEL job:report")

    start_service(host)
    wait_for_report(host)
    stop_service(host)
    assert primary.call("EXISTS job:report") == "0"

    start_service(host)
    wait_for_report(host)
    primary.call("DEL job:report")
    assert result(host) == "exit-code"
    assert host.unit("report", "ExecMainStatus") == "76"
