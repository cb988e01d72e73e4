"""Random faults for any layout. A fault of the network is a call, one of a process a block."""

import contextlib
import itertools
import signal
import time

from network import between, one_way
from stage import names


def some_hosts(stage):
    """Mostly the leader and a client, and any others by chance. One client stays outside."""
    inside, outside = stage.random.sample(stage.layout.clients, 2)
    hosts = {host for host in stage.network.hosts if stage.random.random() < 0.25}
    if stage.random.random() < 0.75:
        hosts.add(stage.leader.host)
    return (hosts | {inside}) - {outside}


def split(stage, seconds):
    stage.isolate(some_hosts(stage))
    time.sleep(seconds)


def one_way_cut(stage, seconds):
    some = some_hosts(stage)
    senders, receivers = stage.random.sample([some, set(stage.network.hosts) - some], 2)
    stage.cut(f"cut from {names(senders)} to {names(receivers)}", one_way(senders, receivers))
    time.sleep(seconds)


def ragged_cut(stage, seconds):
    """Hosts that do not reach each other may both reach a third."""
    pairs = list(itertools.combinations(stage.network.hosts, 2))
    pairs = stage.random.sample(pairs, len(pairs) * 2 // 5)
    links = {*pairs, *(pair[::-1] for pair in pairs)}
    stage.cut(f"cut {names(map('/'.join, pairs))}", links)
    time.sleep(seconds)


def moving_cut(stage, seconds):
    hosts = some_hosts(stage)
    stage.isolate(hosts)
    time.sleep(seconds)
    for server in stage.random.sample(stage.layout.servers, 2):
        hosts ^= {server.host}
        stage.isolate(hosts)
        time.sleep(seconds / 3)


def flapping_cut(stage, seconds):
    hosts, flaps = some_hosts(stage), stage.random.randint(2, 5)
    for _ in range(flaps):
        share = stage.random.uniform(0.5, 0.9)
        stage.isolate(hosts)
        time.sleep(seconds / flaps * share)
        stage.heal()
        time.sleep(seconds / flaps * (1 - share))


def packet_loss(stage, seconds):
    hosts, percent = some_hosts(stage), stage.random.choice([10, 30, 60])
    links = between(hosts, stage.network.hosts)
    stage.cut(f"{names(hosts)} lose {percent} % of their packets", links, percent)
    time.sleep(seconds)


def some_server(stage):
    other = stage.random.choice(stage.layout.processes)
    return stage.random.choice([stage.leader, other])


@contextlib.contextmanager
def crash(stage):
    stage.crash(server := some_server(stage))
    yield
    stage.restart(server)


@contextlib.contextmanager
def late_restart(stage):
    """The server is back at once, and meets the cut as it is then."""
    yield
    stage.crash(server := some_server(stage))
    stage.restart(server)


@contextlib.contextmanager
def paused(stage, process, name):
    process.send_signal(signal.SIGSTOP)
    stage.tell(f"paused {name}")
    yield
    process.send_signal(signal.SIGCONT)
    stage.tell(f"resumed {name}")


def server_pause(stage):
    server = some_server(stage)
    return paused(stage, server.process, f"the server on {server}")


def client_pause(stage):
    host = stage.random.choice(stage.layout.clients)
    return paused(stage, stage.load.applications[host], f"the application on {host}")


def no_cut(_, seconds):
    time.sleep(seconds)


OF_NETWORK = [split, one_way_cut, ragged_cut, moving_cut, flapping_cut, packet_loss, no_cut]
OF_PROCESSES = [crash, late_restart, server_pause, client_pause, contextlib.nullcontext]


def strike(stage, seconds, of_network=None, of_process=None):
    """A fault of the network together with one of a process. Both are over afterwards."""
    of_network = of_network or stage.random.choice(OF_NETWORK)
    of_process = of_process or stage.random.choice(OF_PROCESSES)
    # A paused server could not say what it is.
    stage.leader = stage.layout.leader()
    with of_process(stage):
        of_network(stage, seconds)
    time.sleep(stage.random.uniform(0, seconds / 3))
    stage.heal()


def strike_each(stage, seconds):
    """Every kind of fault once."""
    for pair in zip(OF_NETWORK, itertools.cycle(OF_PROCESSES)):
        strike(stage, seconds, *pair)
