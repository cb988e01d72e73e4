"""Three members of etcd with default settings, and a client of their lock service."""

import base64
import contextlib
import http.client
import json
import subprocess

from network import Network
from replicated import starting_at

from testkit import Process, wait_until

CLIENT_PORT = 2379
PEER_PORT = 2380
# A request that went to a lost leader hangs for seconds. This is far below etcd's election timeout,
# so that the gap is that of the servers.
ATTEMPT_TIMEOUT_S = 0.2


class Member:
    def __init__(self, network, host, home, peers):
        self.host = host
        self.ip = network.address(host)
        self._url = f"http://{self.ip}:{CLIENT_PORT}"
        self._on_host = network.on(host)
        command = ["etcd", "--name", host, "--data-dir", home / "data"]
        command += ["--listen-client-urls", self._url, "--advertise-client-urls", self._url]
        command += ["--listen-peer-urls", peers[host], "--initial-advertise-peer-urls", peers[host]]
        command += ["--initial-cluster", ",".join(map("=".join, peers.items()))]
        home.mkdir()
        self._command = command
        self._home = home
        self.start_again()

    def start_again(self):
        self.process = Process([*self._on_host, *self._command], self._home)

    def _get(self, path):
        command = [*self._on_host, "curl", "--silent", "--noproxy", "*", self._url + path]
        return subprocess.run(command, capture_output=True).stdout

    def is_leader(self):
        return b"\netcd_server_is_leader 1" in self._get("/metrics")

    def is_healthy(self):
        return b'"health":"true"' in self._get("/health")

    def crash(self):
        self.process.stop()


class Etcd:
    def __init__(self, home, ttl_ms):
        self.home = home
        self.ttl_ms = ttl_ms
        self.clients = [f"client{site}" for site in range(3)]
        hosts = [f"member{site}" for site in range(3)]
        self.network = Network([*hosts, *self.clients])
        peers = {host: f"http://{self.network.address(host)}:{PEER_PORT}" for host in hosts}
        self.servers = [Member(self.network, host, home / host, peers) for host in hosts]
        wait_until("etcd has a leader", self.leader, interval=0.2)

    def leader(self):
        return next((member for member in self.servers if member.is_leader()), None)

    def wait_until_healthy(self):
        for member in self.servers:
            wait_until(f"{member.host} is healthy", member.is_healthy, interval=0.2)

    def connection(self, site):
        return "etcd", starting_at(site, self.servers), self.servers[site].ip


class EtcdClient:
    """JSON over HTTP. After a failure it turns to the next member. All locks share one lease."""

    def __init__(self, addresses):
        self._members = [
            http.client.HTTPConnection(ip, CLIENT_PORT, ATTEMPT_TIMEOUT_S) for ip in addresses
        ]
        self._lease = None

    def _post(self, path, **fields):
        member = self._members[0]
        try:
            member.request("POST", path, json.dumps(fields))
            reply = member.getresponse()
            text = reply.read()
            if reply.status != 200:
                raise http.client.HTTPException(text)
        except (OSError, http.client.HTTPException) as error:
            member.close()
            self._members.append(self._members.pop(0))
            raise ConnectionError(f"{member.host}: {error!r}") from error
        return json.loads(text)

    @contextlib.contextmanager
    def lock(self, key):
        """Gives the revision, which is etcd's fencing token."""
        self._lease = self._lease or self._post("/v3/lease/grant", TTL=600)["ID"]
        name = base64.b64encode(key.encode()).decode()
        held = self._post("/v3/lock/lock", name=name, lease=self._lease)
        yield held["header"]["revision"]
        self._post("/v3/lock/unlock", key=held["key"])
