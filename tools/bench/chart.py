"""Draws the ratios of the comparisons with Kubernetes as bars on a logarithmic axis."""

import html
import math
import re

WIDTH, LABEL_WIDTH, MARGIN, TOP, BAR, GAP = 820, 345, 55, 62, 13, 9
# The background is transparent, so each colour must be readable on white and on black.
GREY = "#747c86"
COLOURS = {"speed": "#2f81f7", "CPU time": "#cc6d1a", "memory": "#2a9648"}
# The headings of the page's sections, and their titles in the chart.
GROUPS = {
    "Compared with Kubernetes": "The control plane, with three replicas",
    "A whole cluster on one machine": "A whole cluster on one machine",
}


def read_cases(page, heading):
    """{case: {series: ratio}} from the first table of a section, if that was measured. The speed is
    the first figure of a case."""
    section = page.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    table = re.search(r"^(?:\|.*\n)+", section + "\n", flags=re.MULTILINE)
    cases = {}
    for row in table[0].splitlines()[2:] if table else []:
        case, figure, _, _, ratio, *_ = (cell.strip() for cell in row.split("|")[1:-1])
        if case:
            bars = cases[case] = {}
        series = "CPU time" if "CPU" in figure else "memory" if figure == "MiB" else "speed"
        bars.setdefault(series, float(ratio.replace(",", "")))
    return cases


def text(x, y, content, anchor="start", colour=GREY, size=13):
    position = f'x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}"'
    return f'<text {position} fill="{colour}" font-size="{size}">{html.escape(content)}</text>'


def rectangle(x, y, width, height, colour, opacity=1):
    size = f'width="{width:.1f}" height="{height}"'
    return f'<rect x="{x:.1f}" y="{y:.0f}" {size} fill="{colour}" opacity="{opacity}"/>'


def document(height, shapes):
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif">'
    return "\n".join([head, *shapes, "</svg>\n"])


def draw(page):
    groups = {title: read_cases(page, heading) for heading, title in GROUPS.items()}
    groups = {title: cases for title, cases in groups.items() if cases}
    if not groups:
        return document(30, [text(0, 20, "The comparison with Kubernetes was not measured.")])

    all_bars = [bars for cases in groups.values() for bars in cases.values()]
    ratios = [1, 2, *(ratio for bars in all_bars for ratio in bars.values())]
    least, most = min(ratios), max(ratios)

    def x(ratio):
        share = math.log(ratio / least) / math.log(most / least)
        return LABEL_WIDTH + share * (WIDTH - LABEL_WIDTH - MARGIN)

    title = "Rutter compared with Kubernetes. Above 1×, Rutter is better."
    shapes, y = [text(WIDTH / 2, 18, title, "middle", size=15)], TOP
    for at, (series, colour) in enumerate(COLOURS.items()):
        left = LABEL_WIDTH + 110 * at
        shapes += [rectangle(left, 33, 11, 11, colour), text(left + 16, 43, series)]

    shapes.append(text(WIDTH - 5, 43, "logarithmic axis", "end"))

    for group, cases in groups.items():
        shapes.append(text(5, y + BAR, group, size=15))
        y += BAR + GAP
        for case, bars in cases.items():
            shapes.append(text(LABEL_WIDTH - 10, y + BAR * len(bars) / 2 + 4, case, "end"))
            for series, ratio in bars.items():
                left, right = sorted((x(1), x(ratio)))
                shapes.append(rectangle(left, y, right - left, BAR - 2, COLOURS[series]))
                label = text(right + 5, y + 10, f"{ratio:g}×", colour=COLOURS[series], size=12)
                shapes.append(label)
                y += BAR
            y += GAP

    grid = []
    for tick in (step * 10**power for power in range(-2, 4) for step in (1, 2, 5)):
        if least <= tick <= most:
            grid.append(rectangle(x(tick) - 0.5, TOP - 6, 1, y - TOP + 4, GREY, 0.25))
            grid.append(text(x(tick), y + 13, f"{tick:g}×", "middle", size=12))
    return document(y + 22, grid + shapes)
