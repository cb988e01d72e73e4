"""The page that shows what was measured, and its plots: they follow from the results alone."""

import dataclasses

from catalogue import PARTS
from quorum.measure import NODES
from report import plot
from report.figures import Figure, digits
from server import count_instructions, others
from server.measure import (
    CROWDS,
    FLOOR,
    HANDOVERS,
    LEASES,
    LOCKS,
    OTHER_CROWD,
    PERCENTILES,
    PROFILED,
    TAKEN,
    TURNS,
    WAITERS,
    WAYS,
)
from testkit import ROOT

FOLDER = ROOT / "docs/benchmarks"
PAGE = FOLDER / "README.md"
FREE_PLOT = FOLDER / "processor.svg"
WAITING_PLOT = FOLDER / "waiting.svg"
BEGIN, END = "<!-- table -->", "<!-- end of table -->"

# What a reader knows the rivals by, in the plot.
KNOWN_AS = {
    "LOCK.RELEASE": "redis-lock",
    "list and BLPOP": "LPUSH and BLPOP",
    "hash scripts, publish": "Redisson's lock",
    "hash scripts, publish, fair": "Redisson's fair lock",
    "polling at 100 ms": "polling every 100 ms",
}


# What puts a figure of the budget into words, and its unit.
RATIO, BYTES, AFTER = (digits, " x"), ("{:+.0f}".format, " bytes"), ("{:.2f}".format, " ms")


@dataclasses.dataclass
class Line:
    """A line of the budget. `floor` is what the module API costs by itself. A line without a figure, as
    on a server that lacks what it is about, is not shown."""

    what: str
    found: Figure | None
    bound: float | None
    form: tuple
    floor: Figure | None = None
    is_least: bool = False

    def limit(self):
        if self.bound is None:
            return ""
        number, unit = self.form
        return ("at least " if self.is_least else "at most ") + number(self.bound) + unit

    def verdict(self):
        if self.bound is None:
            return ""
        if (self.found.low >= self.bound) if self.is_least else (self.found.high <= self.bound):
            return "met"
        if (self.found.high < self.bound) if self.is_least else (self.found.low > self.bound):
            return "**not met**"
        return "unclear in this run: the bound is in the interval"

    def row(self):
        floor = self.floor.shown(*self.form) if self.floor else ""
        return f"| {self.what} | {self.found.shown(*self.form)} | {self.limit()} | {self.verdict()} | {floor} |"


def budget(results, flavour):
    """All lines of the budget."""

    def of(part, *names):
        found = results.get(part, {}).get("servers", {}).get(flavour)
        for name in names:
            found = found.get(name) if found else None
        return found

    def ratio(part, one, other):
        ours, theirs = of(part, *one), of(part, *other)
        return Figure.ratio(ours, theirs) if ours and theirs else None

    def more(load, ours, other):
        sizes = of("memory", load)
        return Figure.exact(sizes[ours] - sizes[other]) if sizes else None

    lines = []
    for load, ours, theirs, what, bound in (
        ("pair", "LOCK.ACQUIRE, LOCK.RELEASE", "SET NX PX, DELEX IFEQ", "a pair, over `SET NX PX` and `DELEX IFEQ`", 1.15),
        ("pair", "LOCK.ACQUIRE, LOCK.RELEASE", "SET NX PX, DELIFEQ", "a pair, over `SET NX PX` and `DELIFEQ`", 1.15),
        ("pair", "LOCK.ACQUIRE, LOCK.RELEASE", "SET NX PX, script", "a pair, over `SET NX PX` and a script", 0.40),
        ("twice", "LOCK.RACQUIRE, LOCK.RELEASE", "hash scripts", "two holds, over hash scripts", 0.35),
    ):
        found, floor = (ratio("commands", (load, way), (load, theirs)) for way in (ours, FLOOR))
        lines.append(Line(f"processor time of {what}", found, bound, RATIO, floor))
    for crowd in CROWDS:
        found, floor = (
            ratio("handover", (f"{way}, {crowd}", "took"), (f"LPUSH, {crowd}", "took"))
            for way in ("LOCK.RELEASE", FLOOR)
        )
        lines.append(
            Line(f"release to next holder, {crowd:,} waiters, over `LPUSH` to `BLPOP`", found, 1.1, RATIO, floor)
        )
    most, least = CROWDS[-1], CROWDS[0]
    found, floor, lists = (
        ratio("handover", (f"{way}, {most}", "took"), (f"{way}, {least}", "took"))
        for way in ("LOCK.RELEASE", FLOOR, "LPUSH")
    )
    ends = of("expiry", "p99")
    blocked = "memory of a client that waits, over that of one that a module blocks"
    lines += [
        Line(f"release to next holder, {most:,} waiters over {least}", found, 1.2, RATIO, floor),
        Line(f"for comparison, `LPUSH` to `BLPOP`, {most:,} waiters over {least}", lists, None, RATIO),
        Line("end of a lease to next holder, p99", ends and Figure.median(ends), 2, AFTER),
        Line("memory of a held lock, over that of `SET NX PX`", more("lock", "LOCK.ACQUIRE", "SET NX PX"), 32, BYTES),
        Line(blocked, more("waiter", "LOCK.ACQUIRE BLOCK", "FLOOR.WAIT"), 512, BYTES),
        Line("for comparison, the same over `BLPOP`", more("waiter", "LOCK.ACQUIRE BLOCK", "BLPOP"), None, BYTES),
    ]
    # How much others get done by the same work of the server, as a share of what they would without it.
    for way, what, bound in (
        (("cpu", "with the module"), "`SET` and `GET` of others, by processor time, over a server without the module", 0.99),
        (("cpu", "clients wait for a lock"), f"the same while {OTHER_CROWD:,} clients wait for a lock", 0.97),
        (("cpu", "clients wait for a list, without the module"), f"for comparison, {OTHER_CROWD:,} wait in `BLPOP`, without the module", None),
        (("instructions", "SET, GET", "with the module"), "`SET` and `GET` of others, by instructions, over a server without the module", 0.99),
        (("instructions", "SET, GET", "a client waits for a lock"), "the same while a client waits for a lock", 0.97),
    ):
        found = ratio("others", (*way[:-1], "without the module"), way)
        lines.append(Line(what, found, bound, RATIO, is_least=True))
    return lines


def timed(rounds):
    return Figure.median(rounds).shown("{:,.2f}".format)


def shown(times):
    """Percentiles as cells of a table."""
    values = [times[f"p{percent}"] for percent in PERCENTILES]
    return " | ".join("too few" if value is None else f"{value:,.0f}" for value in values)


def loads(found):
    """The instructions of each load, as a table."""
    reference = found[count_instructions.REFERENCE]
    lines = ["", "| instructions of a turn | | over " + f"`{count_instructions.REFERENCE}` |", "|---|---|---|"]
    return lines + [f"| {name} | {count:,} | {count / reference:.2f} x |" for name, count in found.items()]


def profile(found):
    """The instructions of a pair by function, as a table."""
    command, handler = found["call"], found[count_instructions.HANDLER]
    functions = {name: count for name, count in found.items() if name.startswith("VM_")}
    rows = {
        "the server around the module's handlers": command - handler,
        "the module itself": handler - sum(functions.values()),
    } | {
        f"`RedisModule_{name.removeprefix('VM_')}`": count
        for name, count in sorted(functions.items(), key=lambda item: -item[1])
    }
    lines = ["", f"| instructions of {PROFILED} | in a turn | of all |", "|---|---|---|"]
    lines += [
        f"| {name} | {count:,} | {count / command:.0%} |" for name, count in rows.items() if count >= command / 200
    ]
    return [*lines, f"| all, as `INFO commandstats` times it | {command:,} | 100% |"]


def fetched(found):
    """The lines of memory that a hand-over fetches, as a table."""
    lines = ["", "| handed over by, waiters | lines of memory that are not in the cache |", "|---|---|"]
    return lines + [f"| {name} | {count} |" for name, count in found.items()]


def table(results):
    """What the page says between its markers."""
    lines = ["| part | measured on | commit | rounds | machine | with |", "|---|---|---|---|---|---|"]
    for part in PARTS:
        stamp = results.get(part)
        lines.append(
            f"| {part} | not measured yet | | | | |"
            if stamp is None
            else f"| {part} | {stamp['date']} | {stamp['commit']} | {stamp['rounds']} | {stamp['machine']}, {stamp['system']} | {stamp['software']} |"
        )
    lines += [
        "",
        f"A round is {TURNS:,} turns of commands, {HANDOVERS} hand-overs, or as many as there are in half a second,",
        f"the ends of {LEASES} leases, {TAKEN} locks of a library, or the best of {others.TURNS} times {others.COMMANDS:,} commands of others.",
        f"Memory is that of {LOCKS:,} locks and of {WAITERS} clients that wait.",
    ]
    for flavour in sorted({flavour for part in results.values() for flavour in part["servers"]}):
        lines += ["", f"### {flavour}", "", "| budget | found | bound | | module API alone |", "|---|---|---|---|---|"]
        lines += [line.row() for line in budget(results, flavour) if line.found]
        here = {part: results[part]["servers"].get(flavour) for part in filter(results.get, PARTS)}
        if found := here.get("commands"):
            lines += ["", "| a turn | processor time, µs | bytes in the AOF |", "|---|---|---|"]
            for load, (_, more) in WAYS.items():
                lines += [
                    f"| {name}{more} | {timed(times)} | {found['aof'][load][name]:.0f} |"
                    for name, times in found.get(load, {}).items()
                ]
            lines += ["", "| a turn, beside others who hold | processor time, µs |", "|---|---|"]
            lines += [f"| {name} | {timed(times)} |" for name, times in found["beside"].items()]
        if found := here.get("uncontended"):
            lines += [
                "",
                "| a pair, connections, commands at once | processor time of the whole server, µs | thousand pairs in a second | p50 of a request, µs | p90 | p99 | p99.9 |",
                "|---|---|---|---|---|---|---|",
            ]
            lines += [
                f"| {name} | {timed(times['cpu'])} | {timed(times['rate'])} | {shown(times)} |"
                for name, times in found.items()
            ]
        for part, title in (("libraries", "by a library"), ("quorum", f"over {NODES} servers")):
            if found := here.get(part):
                lines += ["", f"| a lock taken and released {title} | µs | processor time of all servers, µs | commands |", "|---|---|---|---|"]
                lines += [
                    f"| {name} | {timed(times['took'])} | {timed(times['cpu'])} | {times['commands']:,.1f} |"
                    for name, times in found.items()
                ]
        if found := here.get("coordinator"):
            lines += ["", f"| clients of a lock over {NODES} servers | |", "|---|---|"]
            lines += [f"| {name} | {value} |" for name, value in found]
        if found := here.get("contention"):
            lines += [
                "",
                "| clients that take one lock in turns | hand-overs in a second | older requests passed over | processor time of the server for one, µs | commands for one |",
                "|---|---|---|---|---|",
            ]
            lines += [
                f"| {name} | {times['rate']:,.0f} | {times['passed_over']:,.1f} | {times['cpu']:,.0f} | {times['commands']:,.1f} |"
                for name, times in found.items()
            ]
        if found := here.get("stores"):
            lines += ["", "| a lock taken and released by Python | µs |", "|---|---|"]
            lines += [f"| {name} | {timed(times)} |" for name, times in found.items()]
        for part, title in (("handover", "handed over by, waiters"), ("rivals", "beside rivals, waiters")):
            if found := here.get(part):
                lines += [
                    "",
                    f"| {title} | hand-overs | µs | p50 | p90 | p99 | p99.9 | processor time, µs | commands |",
                    "|---|---|---|---|---|---|---|---|---|",
                ]
                for name, times in found.items():
                    lines.append(
                        f"| {name} | {times['count']:,} | {timed(times['took'])} | {shown(times)} | {timed(times['cpu'])} | {times['commands']:,.1f} |"
                    )
        if found := here.get("expiry"):
            lines += ["", "| end of a lease to next holder | ms |", "|---|---|"]
            lines += [f"| {name} | {timed(times)} |" for name, times in found.items()]
        if found := here.get("others"):
            lines += ["", "| `SET` and `GET` of others | processor time of a command, µs |", "|---|---|"]
            lines += [f"| {state} | {Figure.median(costs).shown('{:.3f}'.format)} |" for state, costs in found["cpu"].items()]
            for sent, states in found["instructions"].items():
                lines += ["", f"| {sent} of others | instructions of a turn |", "|---|---|"]
                lines += [f"| {state} | {Figure.median(counts).shown('{:,.0f}'.format)} |" for state, counts in states.items()]
        if found := here.get("instructions"):
            lines += loads(found["loads"]) + profile(found["functions"]) + fetched(found["fetched"])
        if found := here.get("memory"):
            lines += ["", "| memory | bytes each |", "|---|---|"]
            for name, size in (found["lock"] | found["waiter"]).items():
                lines.append(f"| {name} | {size:,.0f} |")
    return "\n".join(lines)


def rendered(results):
    """The files that follow from the results."""
    before, rest = PAGE.read_text().split(BEGIN)
    after = rest.split(END)[1]
    files = {PAGE: f"{before}{BEGIN}\n{table(results)}\n{END}{after}"}
    # Without figures a plot stays as it is.
    if found := results.get("commands"):
        bars = {
            flavour: {name: Figure.median(rounds) for name, rounds in loads["pair"].items()}
            for flavour, loads in found["servers"].items()
        }
        title = "Time that a server spends inside the commands which take a free lock and release it, µs"
        files[FREE_PLOT] = plot.bars(title, bars)
    if found := results.get("rivals"):
        ways = {}
        for way, figures in next(iter(found["servers"].values())).items():
            name, crowd = way.rsplit(", ", 1)
            ways.setdefault(KNOWN_AS[name], {})[int(crowd)] = Figure.median(figures["took"]).value
        title = "Time from a release to the next holder, µs, by the number of clients that wait"
        files[WAITING_PLOT] = plot.lines(title, ways)
    return files
