"""The few figures of the READMEs, in words. Each verdict follows from the results."""

from collections.abc import Sequence
from typing import NamedTuple

from clients.measure import free_workload
from report.figures import Standing, digits, standings
from report.provenance import BUSY, cores, entries, processor, releases
from report.results import Results


class Wording(NamedTuple):
    text: str
    # Follows the figures of a free lock, if a client library is slower than its rival.
    behind: str
    # Follows the figures of the loopback load, if a client library is slower than its rival.
    price: str
    # A range of speeds: all below the rival's, all above, on both sides, or all equal to it.
    slower: str
    faster: str
    mixed: str
    equal: str
    to: str
    comma: str
    last_comma: str


ENGLISH = Wording(
    text=(
        "Release {release} against the best other Redis lock of each language, "
        "with clients and server on one {machine} with {cores} cores:\n\n"
        "- **A free lock** is the usual case: nobody else wants it. "
        "With one client, redis-lock is {free}.{behind}\n"
        "- **When 100 clients want one lock** over a simulated network, they get it in turn. "
        "The longest wait was {longest} ms, against {rival_longest} ms with the other locks. "
        "In locks per second, redis-lock is {network}.\n"
        "- **When 8 clients on the server's machine want one lock** and release it at once, "
        "redis-lock is {loopback}.{price}"
    ),
    behind=" It is slower in {}.",
    price=(
        " That is the price of taking turns: "
        "most other locks let one client acquire again and again while the rest wait."
    ),
    slower="{} % slower",
    faster="{} % faster",
    mixed="between {} % slower and {} % faster",
    equal="as fast",
    to=" to ",
    comma=", ",
    last_comma=" and ",
)
CHINESE = Wording(
    text=(
        "{release} 版与各语言中最好的其他 Redis 锁相比，"
        "客户端和服务器同在一台 {cores} 核的 {machine} 上：\n\n"
        "- **没有人争锁**是常态。只有一个客户端时，redis-lock {free}。{behind}\n"
        "- **100 个客户端经模拟网络争一把锁**时，它们按顺序轮流得到锁。"
        "最长等待为 {longest} 毫秒，其他锁为 {rival_longest} 毫秒。"
        "按每秒加锁次数算，redis-lock {network}。\n"
        "- **8 个本机客户端争一把锁**且加锁后立即解锁时，redis-lock {loopback}。{price}"
    ),
    behind="较慢的是 {}。",
    price="这是轮流的代价：多数其他锁让同一个客户端反复加锁，其余客户端只能等待。",
    slower="慢 {}%",
    faster="快 {}%",
    mixed="介于慢 {}% 和快 {}% 之间",
    equal="速度相同",
    to=" 至 ",
    comma="、",
    last_comma=" 和 ",
)


def free_lock(results: Results) -> list[Standing]:
    """Each client library's rate with one caller."""
    return standings(results, [free_workload(1)], "rate")


def longest_waits(results: Results) -> list[Standing]:
    """Each client library's longest wait among 100 clients."""
    return standings(results, ["network"], "longest_ms")


def percent(found: Standing) -> int:
    """By how many percent our figure is above the rival's."""
    return round((found.ratio - 1) * 100)


def span(values: Sequence[float], wording: Wording) -> str:
    if not values:
        return "n/a"
    return wording.to.join(dict.fromkeys([digits(min(values)), digits(max(values))]))


def speed(percents: Sequence[int], wording: Wording) -> str:
    """Describes a range of differences in speed.

    >>> [speed(own, ENGLISH) for own in ([-64, -7], [10, 47], [5, 5], [0], [])]
    ['7 to 64 % slower', '10 to 47 % faster', '5 % faster', 'as fast', 'n/a']
    >>> [speed(own, ENGLISH) for own in ([-9, 0, 81], [-9, 0])]
    ['between 9 % slower and 81 % faster', '0 to 9 % slower']
    """
    if not percents:
        return "n/a"
    low, high = min(percents), max(percents)
    if low < 0 < high:
        return wording.mixed.format(-low, high)
    if low == high == 0:
        return wording.equal
    sizes = wording.to.join(map(str, sorted({abs(low), abs(high)})))
    return (wording.slower if low < 0 else wording.faster).format(sizes)


def enumeration(names: Sequence[str], wording: Wording) -> str:
    """Joins the distinct names as a sentence does.

    >>> [enumeration(names, ENGLISH) for names in ("a", "aba", "abc")]
    ['a', 'a and b', 'a, b and c']
    """
    *others, last = dict.fromkeys(names) or ["n/a"]
    return wording.last_comma.join(filter(None, [wording.comma.join(others), last]))


def lines(results: Results, wording: Wording) -> str:
    def percents(workload: str) -> list[int]:
        return [percent(one) for one in standings(results, [workload], "rate")]

    free, waits, loopback = free_lock(results), longest_waits(results), percents("loopback")
    behind = [one.package for one in free if percent(one) < 0]
    measured = entries(results, ["free", "contention"])
    machines = [entry["machine"] for entry in measured]
    text = wording.text.format(
        release="/".join(releases(measured)),
        machine=enumeration([processor(machine) for machine in machines], wording),
        cores=enumeration([cores(machine) for machine in machines], wording),
        free=speed([percent(one) for one in free], wording),
        behind=wording.behind.format(enumeration(behind, wording)) if behind else "",
        longest=span([one.ours.value for one in waits], wording),
        rival_longest=span([one.theirs.value for one in waits], wording),
        network=speed(percents("network"), wording),
        loopback=speed(loopback, wording),
        price=wording.price if min(loopback, default=0) < 0 else "",
    )
    return f"{text}\n\n{BUSY}" if any(entry["busy"] for entry in measured) else text
