"""Plots, as SVG."""

import math
from dataclasses import dataclass

from figures import TIMES, number

GREEN, ORANGE, RED, BLUE, GREY = "#0b6e4f", "#e07a1f", "#a4243b", "#5b5f97", "#666"
DASHED = "6 4"
WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 820, 440, 60, 260, 46, 50
LINES = [
    ("quorumlite-1", "Quorumlite, 1 node", GREEN, ""),
    ("quorumlite-3", "Quorumlite, 3 nodes", GREEN, DASHED),
    ("quorumlite-3-apart", "Quorumlite, 3 processes", GREEN, "2 3"),
    ("hiqlite-1-default", "hiqlite, 1 node, before fsync", ORANGE, ""),
    ("hiqlite-3-default", "hiqlite, 3 nodes, before fsync", ORANGE, DASHED),
    ("hiqlite-1-fsync", "hiqlite, 1 node", RED, ""),
    ("hiqlite-3-fsync", "hiqlite, 3 nodes", RED, DASHED),
    ("rqlite-1", "rqlite, 1 node", BLUE, ""),
    ("rqlite-3", "rqlite, 3 nodes", BLUE, DASHED),
    ("rqlite-1-gathered", "rqlite, 1 node, batched", "#1f8ac0", ""),
    ("rqlite-3-gathered", "rqlite, 3 nodes, batched", "#1f8ac0", DASHED),
    ("dqlite-1", "dqlite, 1 node", GREY, ""),
    ("dqlite-3", "dqlite, 3 nodes", GREY, DASHED),
]


@dataclass
class Curve:
    """A line, with its name at its end."""

    label: str
    color: str
    dash: str
    points: list[tuple[float, float]]


def text(x, y, words, anchor="start", color="#333"):
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{color}">{words}</text>'


def chart(title, curves, marks, caption, unit=""):
    """The y axis is logarithmic; `marks` are the x-axis ticks."""
    values = [value for curve in curves for _, value in curve.points]
    low, high = math.floor(math.log10(min(values))), math.log10(max(values)) + 0.1
    first, last = min(marks), max(marks)

    def x(place):
        return LEFT + (WIDTH - LEFT - RIGHT) * (place - first) / ((last - first) or 1)

    def y(value):
        return TOP + (HEIGHT - TOP - BOTTOM) * (high - math.log10(value)) / (high - low)

    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}"'
        ' font-family="sans-serif" font-size="12">'
    )
    yield f'<rect width="{WIDTH}" height="{HEIGHT}" fill="white"/>'
    yield text(LEFT, 22, title)
    for power in range(low, math.ceil(high) + 1):
        for value in (step * 10**power for step in (1, 2, 5)):
            if math.log10(value) <= high:
                color = "#888" if value == 1 and unit == TIMES else "#e4e4e4"
                at = y(value)
                yield (
                    f'<line x1="{LEFT}" x2="{WIDTH - RIGHT}" y1="{at:.1f}" y2="{at:.1f}"'
                    f' stroke="{color}"/>'
                )
                yield text(LEFT - 8, at + 4, f"{value:g}{unit}", "end")
    for place, words in marks.items():
        yield text(x(place), HEIGHT - BOTTOM + 20, words, "middle")
    yield text(LEFT, HEIGHT - 10, caption)
    below = TOP - 16
    # Labels beside the ends of their lines, pushed apart.
    for curve in sorted(curves, key=lambda curve: -curve.points[-1][1]):
        path = " ".join(f"{x(place):.1f},{y(value):.1f}" for place, value in curve.points)
        style = f'stroke="{curve.color}" stroke-width="2" stroke-dasharray="{curve.dash}"'
        yield f'<polyline points="{path}" fill="none" {style}/>'
        for place, value in curve.points if len(curve.points) <= len(marks) else []:
            yield f'<circle cx="{x(place):.1f}" cy="{y(value):.1f}" r="3" fill="{curve.color}"/>'
        below = max(below + 16, y(curve.points[-1][1]) + 4)
        yield text(WIDTH - RIGHT + 12, below, curve.label, color=curve.color)
    yield "</svg>\n"


def over_callers(results):
    """Throughput over callers; nothing where no writes were measured."""
    callers = results.values("write", "callers")
    curves = []
    for system, label, color, dash in LINES:
        found = {c: results.find("write", system=system, callers=c) for c in callers}
        points = [(math.log2(c), m.get("per_second_ratio")) for c, m in found.items()]
        if points := [point for point in points if point[1]]:
            curves.append(Curve(f"{label}: {number(points[-1][1])}{TIMES}", color, dash, points))
    title = "Writes per second, as a multiple of plain SQLite (FULL, one thread)"
    marks = {math.log2(c): c for c in callers}
    caption = "concurrent callers"
    return "\n".join(chart(title, curves, marks, caption, TIMES)) if curves else ""
