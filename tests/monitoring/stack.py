"""A real Prometheus that scrapes servers through redis_exporter, with the shipped files."""

import json
import shutil
import urllib.error
import urllib.parse
import urllib.request

from testkit import ROOT, TIMEOUT_S, Process, free_port
from testkit.access import documented_rules

PACKAGING = ROOT / "packaging"
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def is_serving(url):
    try:
        with HTTP.open(url, timeout=TIMEOUT_S):
            return True
    except urllib.error.URLError:
        return False


class Exporter(Process):
    """Logs in with no more rights than the operating guide names."""

    def __init__(self, home, server):
        home.mkdir()
        rules = documented_rules("exporter")
        server.call("ACL", "SETUSER", "exporter", "on", ">test", *rules)
        self.address = f"127.0.0.1:{free_port()}"
        command = [
            shutil.which("redis_exporter") or "prometheus-redis-exporter",
            f"--script={PACKAGING / 'prometheus/redis-lock.lua'}",
            f"--redis.addr=redis://127.0.0.1:{server.port}",
            f"--web.listen-address={self.address}",
        ]
        super().__init__(command, home, {"REDIS_USER": "exporter", "REDIS_PASSWORD": "test"})
        self.wait_until_ready(lambda: is_serving(f"http://{self.address}/health"))


class Prometheus(Process):
    """`exporters` maps the label `instance` to an exporter."""

    def __init__(self, home, exporters):
        home.mkdir()
        targets = [
            {"targets": [exporter.address], "labels": {"instance": name}}
            for name, exporter in exporters.items()
        ]
        config = {
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
            "rule_files": [str(PACKAGING / "prometheus/alerts.yaml")],
            "scrape_configs": [{"job_name": "redis", "static_configs": targets}],
        }
        (home / "config.yaml").write_text(json.dumps(config))
        self.address = f"127.0.0.1:{free_port()}"
        options = ["--config.file=config.yaml", "--storage.tsdb.path=data"]
        super().__init__(["prometheus", *options, f"--web.listen-address={self.address}"], home)
        self.wait_until_ready(lambda: is_serving(f"http://{self.address}/-/ready"))

    def query(self, expression):
        """The labels and the value of each series."""
        url = f"http://{self.address}/api/v1/query?query={urllib.parse.quote(expression)}"
        with HTTP.open(url, timeout=TIMEOUT_S) as response:
            result = json.load(response)["data"]["result"]
        return [(series["metric"], float(series["value"][1])) for series in result]
