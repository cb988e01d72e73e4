"""Hosts on a bridge, each a network namespace, and the nftables rules that cut their links."""

import itertools
import subprocess
import uuid

import sandbox
from delay import Delay


def between(some, others):
    """The links from some hosts to the others and back. A link is a sender and a receiver."""
    return one_way(some, others) | one_way(others, some)


def one_way(senders, receivers):
    return set(itertools.product(senders, receivers))


def feed(command, lines):
    subprocess.run(command, input="\n".join(lines) + "\n", text=True, check=True)


class Network:
    """The bridge is in the sandbox's own namespace. `delays` has seconds each way, by host."""

    def __init__(self, hosts, delays=None):
        sandbox.enter()
        self.hosts = list(hosts)
        self._prefix = f"redis-lock-{uuid.uuid4().hex[:8]}-"
        self._names = {}
        lines = ["link add switch type bridge", "link set switch up"]
        feed(["ip", "-batch", "-"], lines + [f"netns add {self._prefix}{host}" for host in hosts])
        for host in hosts:
            self._plug_in(host, (delays or {}).get(host))

    def address(self, host):
        """From the range that is reserved for documentation."""
        return f"192.0.2.{self.hosts.index(host) + 1}"

    def _hardware_address(self, host):
        return f"02:00:00:00:00:{self.hosts.index(host) + 1:02x}"

    def _plug_in(self, host, delay):
        near = f"to-{host}"
        if delay:
            Delay(near, "eth0", delay)
        lines = [] if delay else [f"link add name {near} type veth peer name eth0"]
        lines += [f"link set {near} master switch up", f"link set eth0 netns {self._prefix}{host}"]
        feed(["ip", "-batch", "-"], lines)
        lines = [
            "link set lo up",
            f"link set eth0 address {self._hardware_address(host)} up",
            f"address add {self.address(host)}/24 dev eth0",
        ]
        # All namespaces share one limit of 1,024 learned neighbours. Permanent ones do not count.
        lines += [
            f"neighbour add {self.address(other)} lladdr {self._hardware_address(other)} dev eth0"
            for other in self.hosts
            if other != host
        ]
        feed(["ip", "-netns", self._prefix + host, "-batch", "-"], lines)

    def on(self, host):
        """The words that run a command on a host."""
        return ["nsenter", f"--net=/run/netns/{self._prefix}{host}"]

    def isolating(self, hosts):
        """The links between these hosts and all others."""
        return between(hosts, set(self.hosts) - set(hosts))

    def cut(self, links, percent=100):
        """Drops so many of the packets on these links, and in the same step heals all others."""
        lines = [
            "add table bridge cuts",
            "add chain bridge cuts forward { type filter hook forward priority 0; }",
            "flush chain bridge cuts forward",
        ]
        if links:
            pairs = ", ".join(" . ".join(map(self.address, link)) for link in links)
            some = f"numgen random mod 100 < {percent}" if percent < 100 else ""
            rule = f"ip saddr . ip daddr {{ {pairs} }} {some} drop"
            lines.append(f"add rule bridge cuts forward {rule}")
        feed(["nft", "-f", "-"], lines)

    def heal(self):
        self.cut(())

    def point(self, name, host):
        """Lets a name resolve to a host, for all hosts."""
        self._names[name] = host
        lines = [f"{self.address(host):15} {name}\n" for name, host in self._names.items()]
        # The file never gets shorter, so it need not be empty for a moment.
        with (sandbox.SCRATCH / "hosts").open("r+") as file:
            file.write("127.0.0.1 localhost\n" + "".join(lines))
