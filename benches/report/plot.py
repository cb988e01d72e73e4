"""Plots as SVG."""

import math
from xml.sax.saxutils import escape

from report.figures import digits

WIDTH, HEIGHT, NAMES, BAR, GAP = 720, 380, 230, 18, 8


def coloured(name):
    """The colour of a way: the module stands out."""
    return "#2f6fb0" if name.startswith(("LOCK.", "redis-lock")) else "#9aa5b1"


def picture(title, height, parts):
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
    style = 'font-family="sans-serif" font-size="13" role="img">'
    ground = '<rect width="100%" height="100%" fill="#ffffff"/>'
    heading = f'<text x="10" y="24" font-weight="bold">{escape(title)}</text>'
    parts = [head + style, f"<title>{escape(title)}</title>", ground, heading, *parts, "</svg>"]
    return "\n".join(parts) + "\n"


def bars(title, groups):
    """A bar for each figure of each group, with its interval as a line."""
    longest = max(figure.high for group in groups.values() for figure in group.values())
    scale = (WIDTH - NAMES - 70) / longest
    parts, y = [], 40
    for group, ways in groups.items():
        y += BAR + GAP
        parts.append(f'<text x="10" y="{y - GAP}" font-weight="bold">{escape(group)}</text>')
        for name, figure in ways.items():
            low, end, high = (value * scale for value in (figure.low, figure.value, figure.high))
            middle = y + BAR / 2
            parts += [
                f'<text x="10" y="{y + BAR - 4}">{escape(name)}</text>',
                f'<rect x="{NAMES}" y="{y}" width="{end:.1f}" height="{BAR}" fill="{coloured(name)}"/>',
                f'<path d="M{NAMES + low:.1f} {middle}H{NAMES + high:.1f}" stroke="#202020" stroke-width="2"/>',
                f'<text x="{NAMES + high + 6:.1f}" y="{y + BAR - 4}">{digits(figure.value)}</text>',
            ]
            y += BAR + GAP
    return picture(title, y + 10, parts)


def lines(title, ways):
    """A line for each way through its figures, by number, both on logarithmic scales. The last figure of
    each is written beside it, with its number if it is not the last of all."""
    numbers = sorted({number for figures in ways.values() for number in figures})
    values = [value for figures in ways.values() for value in figures.values()]
    lowest, highest = math.floor(math.log10(min(values))), math.ceil(math.log10(max(values)))
    left, right, top, bottom = 85, WIDTH - 250, 50, HEIGHT - 40

    def x(number):
        return left + (right - left) * math.log(number / numbers[0]) / math.log(numbers[-1] / numbers[0])

    def y(value):
        return bottom - (bottom - top) * (math.log10(value) - lowest) / (highest - lowest)

    parts = []
    for power in range(lowest, highest + 1):
        height = y(10**power)
        parts += [
            f'<path d="M{left} {height:.1f}H{right}" stroke="#e3e7eb"/>',
            f'<text x="{left - 8}" y="{height + 4:.1f}" text-anchor="end">{10**power:,}</text>',
        ]
    parts += [
        f'<text x="{x(number):.1f}" y="{bottom + 22}" text-anchor="middle">{number:,}</text>' for number in numbers
    ]
    # From the highest end down, so that names which would meet are put below each other.
    free = 0
    for name, figures in sorted(ways.items(), key=lambda way: -way[1][max(way[1])]):
        points = [(x(number), y(value)) for number, value in sorted(figures.items())]
        path = "L".join(f"{across:.1f} {up:.1f}" for across, up in points)
        free = max(points[-1][1] + 4, free + 16)
        last = max(figures)
        label = f"{name}{'' if last == numbers[-1] else f', {last:,}'}: {digits(figures[last])}"
        parts += [
            f'<path d="M{path}" fill="none" stroke="{coloured(name)}" stroke-width="3"/>',
            f'<text x="{right + 8}" y="{free:.1f}">{escape(label)}</text>',
        ]
    return picture(title, HEIGHT, parts)
