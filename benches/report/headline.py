"""The few figures of the READMEs, in words and as a picture. Each is beside the best rival's."""

import statistics

from clients.languages import OURS
from clients.measure import free_workload
from report import plot
from report.figures import FREE, Race, digits, figure, races, standing, standings, worst
from report.provenance import BUSY, cores, entries, listed, processor
from report.results import Results
from report.tables import rival_of

ENGLISH = (
    "Release {release} against each language's fastest other Redis lock, "
    "with clients and server on one {machine} with {cores} cores:\n\n"
    "- **A free lock**, the usual case, is about as fast: {free} times the rate (median).\n"
    "- **100 clients competing** through a delaying proxy get {network} times the rate.\n"
    "- **Fairness costs throughput.** When 8 local clients compete and release at once, "
    "we lose: {loopback} times the rate. In return, nobody starves. "
    "In {package}, the longest wait was {longest} ms, against {rival_longest} ms with {rival}."
)
CHINESE = (
    "{release} 版与同语言中最快的其他 Redis 锁相比，"
    "客户端和服务器同在一台 {cores} 核的 {machine} 上：\n\n"
    "- **没有人争锁**是常态，此时速度相当：吞吐量是对方的 {free} 倍（中位数）。\n"
    "- **100 个客户端经延迟代理争锁**：吞吐量是对方的 {network} 倍。\n"
    "- **公平是有代价的。** 8 个本机客户端争锁且加锁后立即解锁时，我们落后："
    "吞吐量是对方的 {loopback} 倍。换来的是没有人挨饿："
    "{package} 的最长等待为 {longest} 毫秒，{rival} 为 {rival_longest} 毫秒。"
)

TITLES = {
    free_workload(1): "one client, a free lock",
    "network": "100 compete over a network",
    "loopback": "8 local clients, no hold time",
}
CONTENDED = ("network", "loopback")
# Room for a figure and a rival's name.
LABEL_WIDTH = 160


def lines(results: Results, template: str) -> str:
    def rates(workload: str) -> str:
        ratios = [one.ratio for one in standings(results, [workload], "rate")]
        return f"{min(ratios):.2f}-{max(ratios):.2f}" if ratios else "n/a"

    free = [one.ratio for one in standings(results, FREE, "rate")]
    slowest = worst(standings(results, ["loopback"], "p99_ms"))
    race = races(results, "loopback")[slowest.package] if slowest else {}
    rival = slowest.rival if slowest else ""
    measured = entries(results, ["free", "contention"])
    machines = [entry["machine"] for entry in measured]
    text = template.format(
        release="/".join(sorted({entry["release"] for entry in measured})),
        machine=listed(map(processor, machines)),
        cores=listed(map(cores, machines)),
        free=f"{statistics.median(free):.2f}" if free else "n/a",
        network=rates("network"),
        loopback=rates("loopback"),
        package=slowest.package if slowest else "n/a",
        longest=digits(figure(race, OURS, "longest_ms")),
        rival=rival or "n/a",
        rival_longest=digits(figure(race, rival, "longest_ms")),
    )
    return f"{text}\n\n{BUSY}" if any(entry["busy"] for entry in measured) else text


def panel(results: Results, workload: str, metric: str) -> plot.Panel:
    pairs: dict[str, Race] = {}
    for package, race in races(results, workload).items():
        found = standing(package, workload, metric, race)
        rival = {**race[found.rival], "name": rival_of(found)} if found else {}
        pairs[package] = {OURS: race.get(OURS, {}), "best other lock": rival}
    return plot.Panel(TITLES[workload], metric, pairs, LABEL_WIDTH)


def picture(results: Results) -> str:
    rates = [panel(results, workload, "rate") for workload in TITLES]
    waits = [panel(results, workload, "longest_ms") for workload in CONTENDED]
    charts = {
        "Locks acquired and released in a second": rates,
        "Longest wait for a contended lock, in milliseconds": waits,
    }
    return plot.stacked(charts, library_x=124)
