"""A bar chart as SVG: a row for each library, and a panel for each figure."""

from collections.abc import Iterator
from typing import NamedTuple
from xml.sax.saxutils import escape

from clients.languages import OURS
from report.figures import Figure, Race, digits, figure

WIDTH, LIBRARY_X, PANELS_X, LABEL_WIDTH = 900, 72, 244, 62
HEADER, ROW, GROUP_GAP = 62, 16, 8
BLUE, GREY, INK, FAINT, RULE = "#2f6fb0", "#b4bdc7", "#1f2328", "#656d76", "#e3e7eb"
LEGEND = (
    "Bar: {bar}. Line: the range of the rounds. Compare bars only within one language and column."
)


class Panel(NamedTuple):
    title: str
    metric: str
    # By language.
    races: dict[str, Race]


def text(
    x: float, y: float, content: str, *, bold: bool = False, colour: str = INK, size: int = 0
) -> str:
    style = (' font-weight="bold"' if bold else "") + (f' font-size="{size}"' if size else "")
    return f'<text x="{x:.0f}" y="{y:.0f}" fill="{colour}"{style}>{escape(content)}</text>'


def box(x: float, y: float, width: float, height: float, colour: str) -> str:
    return f'<rect x="{x:.1f}" y="{y}" width="{width:.1f}" height="{height}" fill="{colour}"/>'


def bar(x: float, y: int, found: Figure, scale: float, is_ours: bool) -> Iterator[str]:
    yield box(x, y - 10, max(1, found.value * scale), 11, BLUE if is_ours else GREY)
    yield box(x + found.low * scale, y - 5, (found.high - found.low) * scale, 1, INK)
    yield text(x + found.high * scale + 5, y, digits(found), bold=is_ours)


def highest(race: Race, metric: str) -> float:
    rounds = (value for own in race.values() for value in own.get(metric, ()))
    return max(rounds, default=0) or 1


def legend(panels: list[Panel]) -> str:
    if any(panel.metric == "longest_ms" for panel in panels):
        return LEGEND.format(bar="the median round, or for the longest wait the worst")
    return LEGEND.format(bar="the median round")


def chart(title: str, panels: list[Panel]) -> tuple[list[str], int]:
    """The elements of a chart, and its lower edge. The rows are the first panel's libraries."""
    parts = [text(10, 20, title, bold=True)]
    width = (WIDTH - PANELS_X) / len(panels)
    placed = []
    for index, panel in enumerate(panels):
        x = PANELS_X + index * width
        placed.append((panel, x))
        hint = "more is better" if panel.metric == "rate" else "less is better"
        parts += [text(x, 42, panel.title), text(x, 56, hint, colour=FAINT)]
    y = HEADER
    for language, libraries in panels[0].races.items():
        parts += [box(10, y, WIDTH - 20, 1, RULE), text(10, y + ROW, language, bold=True)]
        for library in libraries:
            y += ROW
            parts.append(text(LIBRARY_X, y, library, bold=library.startswith(OURS)))
            for panel, x in placed:
                race = panel.races[language]
                if found := figure(race, library, panel.metric):
                    scale = (width - LABEL_WIDTH) / highest(race, panel.metric)
                    parts += bar(x, y, found, scale, library.startswith(OURS))
                elif "failed" in race.get(library, {}):
                    parts.append(text(x, y, "failed", colour=FAINT))
        y += GROUP_GAP
    return parts, y


def bars(title: str, panels: list[Panel]) -> str:
    parts, y = chart(title, panels)
    parts.append(text(10, y + ROW, legend(panels), colour=FAINT))
    return document(title, parts, y + ROW + GROUP_GAP)


def document(title: str, parts: list[str], height: int) -> str:
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
        f'viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12" role="img">'
    )
    ground = box(0, 0, WIDTH, height, "#ffffff")
    return "\n".join([head, f"<title>{escape(title)}</title>", ground, *parts, "</svg>", ""])
