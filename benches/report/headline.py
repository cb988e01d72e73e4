"""The few figures of the READMEs, in words and as a picture. Each is beside the best rival's."""

from collections.abc import Iterable
from typing import NamedTuple

from clients.languages import OURS
from clients.measure import free_workload
from report import plot
from report.figures import FREE, best_rival, races, standings, worst
from report.provenance import BUSY, entries, processor
from report.results import Results


class Wording(NamedTuple):
    text: str
    faster: str
    slower: str
    shorter: str
    longer: str
    # Between the ends of a range, and between the items of a list.
    to: str
    comma: str


ENGLISH = Wording(
    "Our packages against each language's best other Redis lock, on {machine}:\n\n"
    "- **Nobody else wants the lock**, as usual: {free}.\n"
    "- **100 clients compete** over a network: {network}. Long waits (p99) are {network_p99}.\n"
    "- **We lose when 8 local clients release at once**, because they take turns: {loopback}. "
    "Long waits are {loopback_p99}.",
    "{} faster",
    "{} slower",
    "at least {} shorter",
    "up to {} times as long",
    " to ",
    ", ",
)
CHINESE = Wording(
    "我们的客户端包与同语言中最好的其他 Redis 锁相比，测于 {machine}：\n\n"
    "- **没有人争锁**，这是常态：{free}。\n"
    "- **100 个客户端经网络争锁**：{network}。较长的等待（p99）{network_p99}。\n"
    "- **8 个本机客户端加锁后立即释放时，我们落后**，因为它们要轮流持锁：{loopback}。"
    "较长的等待{loopback_p99}。",
    "快 {}",
    "慢 {}",
    "至少缩短 {}",
    "最多是对方的 {} 倍",
    " 到",
    "、",
)

PANELS = {
    free_workload(1): "one client, a free lock",
    "network": "100 compete over a network",
    "loopback": "8 local clients release at once",
}


def speed(ratio: float, wording: Wording) -> str:
    """Our rate divided by the rival's, in words.

    >>> [speed(ratio, ENGLISH) for ratio in (0.89, 2.6)]
    ['11% slower', '160% faster']
    """
    return (wording.slower if ratio < 1 else wording.faster).format(f"{abs(ratio - 1):.0%}")


def wait(ratio: float, wording: Wording) -> str:
    """The highest of our waits divided by the rival's, in words.

    >>> [wait(ratio, ENGLISH) for ratio in (0.73, 34.8)]
    ['at least 27% shorter', 'up to 34.8 times as long']
    """
    if ratio < 1:
        return wording.shorter.format(f"{1 - ratio:.0%}")
    return wording.longer.format(f"{ratio:.1f}")


def lines(results: Results, wording: Wording) -> str:
    def rates(workloads: Iterable[str]) -> str:
        ratios = sorted(one.ratio for one in standings(results, workloads, "rate"))
        if not ratios:
            return "n/a"
        ends = [ratios[0], ratios[-1]]
        # The smaller difference comes first.
        ends.sort(reverse=ratios[-1] < 1)
        return wording.to.join(speed(ratio, wording) for ratio in ends)

    def worst_p99(workload: str) -> str:
        found = worst(standings(results, [workload], "p99_ms"))
        return wait(found.ratio, wording) if found else "n/a"

    measured = entries(results, ["free", "contention"])
    machines = dict.fromkeys(processor(entry["machine"]) for entry in measured)
    text = wording.text.format(
        machine=wording.comma.join(machines),
        free=rates(FREE),
        network=rates(["network"]),
        network_p99=worst_p99("network"),
        loopback=rates(["loopback"]),
        loopback_p99=worst_p99("loopback"),
    )
    return f"{text}\n\n{BUSY}" if any(entry["busy"] for entry in measured) else text


def picture(results: Results) -> str:
    panels = []
    for workload, title in PANELS.items():
        pairs = {
            package: {
                OURS: race.get(OURS, {}),
                "fastest other lock": race.get(best_rival(race, "rate"), {}),
            }
            for package, race in races(results, workload).items()
        }
        panels.append(plot.Panel(title, "rate", pairs))
    return plot.bars("Locks acquired and released in a second", panels, library_x=124)
