"""The few figures of the READMEs. Each is a ratio to the rival that is best in it."""

from collections.abc import Iterable
from typing import NamedTuple

from clients.languages import SETUPS
from report.figures import FREE, digits, hundredths, standings, worst
from report.provenance import BUSY, entries, processor
from report.results import Results


class Wording(NamedTuple):
    text: str
    # Between the ends of a range, and between the items of a list.
    to: str
    comma: str


ENGLISH = Wording(
    "Our figure ÷ the best rival library's, on {machine}:\n\n"
    "- **Free lock**, 1 to 64 callers: {free} times the rate. Each package's worst: {packages}.\n"
    "- **Contended**, 100 clients over a network: {network} times the rate, "
    "at most {network_p99} times the p99 wait.\n"
    "- **Where we lose most**, 8 clients on loopback releasing at once: "
    "{loopback} times the rate, up to {loopback_p99} times the p99 wait.",
    " to ",
    ", ",
)
CHINESE = Wording(
    "以下是我们的数值 ÷ 该项最好的对比库的数值，测于 {machine}：\n\n"
    "- **无竞争的锁**，1 至 64 个调用方：速率为 {free} 倍。各客户端包的最差值：{packages}。\n"
    "- **有竞争的锁**，100 个客户端经网络争锁：速率为 {network} 倍，"
    "p99 等待至多为 {network_p99} 倍。\n"
    "- **落后最多的场景**，8 个客户端在本机回环上加锁后立即释放："
    "速率为 {loopback} 倍，p99 等待最高达 {loopback_p99} 倍。",
    " 至 ",
    "、",
)


def lines(results: Results, wording: Wording) -> str:
    def rates(workloads: Iterable[str]) -> str:
        ratios = [one.ratio for one in standings(results, workloads, "rate")]
        return f"{min(ratios):.2f}{wording.to}{max(ratios):.2f}" if ratios else "n/a"

    def worst_p99(workload: str) -> str:
        found = worst(standings(results, [workload], "p99_ms"))
        return digits(found.ratio) if found and found.ratio > 1 else hundredths(found)

    free, measured = standings(results, FREE, "rate"), entries(results, ["free", "contention"])
    machines = dict.fromkeys(processor(entry["machine"]) for entry in measured)
    text = wording.text.format(
        machine=wording.comma.join(machines),
        free=rates(FREE),
        packages=wording.comma.join(
            f"{package.removeprefix('Java ')} {hundredths(worst(free, package))}"
            for package in SETUPS
        ),
        network=rates(["network"]),
        network_p99=worst_p99("network"),
        loopback=rates(["loopback"]),
        loopback_p99=worst_p99("loopback"),
    )
    return f"{text}\n\n{BUSY}" if any(entry["busy"] for entry in measured) else text
