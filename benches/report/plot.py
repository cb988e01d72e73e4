"""A bar chart as SVG: a row for each library, and a panel for each figure."""

from collections.abc import Iterator
from xml.sax.saxutils import escape

from clients.languages import OURS
from report.figures import TITLES, Figure, Race, digits, figure

WIDTH, LIBRARY_X, PANELS_X, LABEL_WIDTH = 900, 72, 236, 62
HEADER, ROW, GROUP_GAP = 62, 16, 8
BLUE, GREY, INK, FAINT = "#2f6fb0", "#b4bdc7", "#1f2328", "#656d76"


def text(x: float, y: float, content: str, bold: bool = False, colour: str = INK) -> str:
    weight = ' font-weight="bold"' if bold else ""
    return f'<text x="{x:.0f}" y="{y:.0f}" fill="{colour}"{weight}>{escape(content)}</text>'


def box(x: float, y: float, width: float, height: float, colour: str) -> str:
    return f'<rect x="{x:.1f}" y="{y}" width="{width:.1f}" height="{height}" fill="{colour}"/>'


def bar(x: float, y: int, found: Figure, scale: float, is_ours: bool) -> Iterator[str]:
    yield box(x, y - 10, max(1, found.value * scale), 11, BLUE if is_ours else GREY)
    yield box(x + found.low * scale, y - 5, (found.high - found.low) * scale, 1, INK)
    yield text(x + found.high * scale + 5, y, digits(found), is_ours)


def bars(title: str, races: dict[str, Race], metrics: list[str]) -> str:
    parts = [text(10, 20, title, bold=True)]
    width = (WIDTH - PANELS_X) / len(metrics)
    panels = []
    for index, metric in enumerate(metrics):
        x = PANELS_X + index * width
        rounds = (
            v for race in races.values() for own in race.values() for v in own.get(metric, ())
        )
        panels.append((metric, x, (width - LABEL_WIDTH) / (max(rounds, default=0) or 1)))
        hint = "more is better" if metric == "rate" else "less is better"
        parts += [text(x, 42, TITLES[metric]), text(x, 56, hint, colour=FAINT)]
    y = HEADER
    for language, race in races.items():
        parts += [box(10, y, WIDTH - 20, 1, "#e3e7eb"), text(10, y + ROW, language, bold=True)]
        for library, own in race.items():
            y += ROW
            parts.append(text(LIBRARY_X, y, library, library.startswith(OURS)))
            if "failed" in own:
                parts.append(text(PANELS_X, y, f"failed: {own['failed']}", colour=FAINT))
            for metric, x, scale in panels:
                if found := figure(race, library, metric):
                    parts += bar(x, y, found, scale, library.startswith(OURS))
        y += GROUP_GAP
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" '
        f'viewBox="0 0 {WIDTH} {y}" font-family="sans-serif" font-size="12" role="img">'
    )
    ground = box(0, 0, WIDTH, y, "#ffffff")
    return "\n".join([head, f"<title>{escape(title)}</title>", ground, *parts, "</svg>", ""])
