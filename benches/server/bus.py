"""What NOTIFY costs a cluster node that has neither the lock nor the subscriber."""

import re
import statistics
import uuid
from pathlib import Path

from replies import is_one, is_token
from scale import sized
from server.usage import cpu_us
from testkit import Cluster, Server, temporary, wait_until

ROUNDS, HAND_OVERS = sized((3, 1000), (1, 3))
# As long as the channel of a package.
CHANNEL = f"redis-lock:{uuid.uuid4().hex}+grant"


def bytes_read(node: Server) -> int:
    return int(Path(f"/proc/{node.process.pid}/io").read_text().split()[1])


def messages(node: Server, direction: str) -> int:
    counter = re.search(
        rf"messages_publish_{direction}:(\d+)", node.call("CLUSTER", "INFO").decode()
    )
    return int(counter[1]) if counter else 0


def hand_over(node: Server, options: str) -> None:
    client = node.control
    wait = f"LOCK.ACQUIRE bench waiter 180000 REQID {uuid.uuid4().hex} QUEUE 60000{options}"
    for command, is_right in (
        ("LOCK.ACQUIRE bench holder 600000", is_token),
        (wait, lambda reply: reply == 0),
        ("LOCK.RELEASE bench holder", is_one),
        (wait, is_token),
        ("LOCK.RELEASE bench waiter", is_one),
    ):
        client.send([command])
        client.expect(command, is_right)


def costs(owner: Server, others: list[Server], options: str) -> list[float]:
    """Messages, bytes and CPU time of another node for each hand-over."""

    def counters() -> list[float]:
        return [messages(others[0], "received"), bytes_read(others[0]), cpu_us(others[0])]

    before = counters()
    for _ in range(HAND_OVERS):
        hand_over(owner, options)
    sent = messages(owner, "sent")
    wait_until("all messages arrive", lambda: sum(messages(n, "received") for n in others) >= sent)
    return [(end - start) / HAND_OVERS for start, end in zip(before, counters(), strict=True)]


def measure(flavour: str) -> dict[str, float]:
    # A stall of the machine must not look like a failed node.
    with temporary(Cluster, "--cluster-node-timeout", 60_000, flavour=flavour) as cluster:
        owner = cluster.owner_of("bench")
        others = [node for node in cluster.nodes if node is not owner]
        rounds = [
            (costs(owner, others, f" NOTIFY {CHANNEL}"), costs(owner, others, ""))
            for _ in range(ROUNDS)
        ]
    # The rounds without NOTIFY cancel gossip, timers and the cost of reading the counters.
    return {
        name: statistics.median(notified[index] - silent[index] for notified, silent in rounds)
        for index, name in enumerate(("messages", "bytes", "CPU time, µs"))
    }
