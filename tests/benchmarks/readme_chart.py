"""Prints the README's chart as SVG: readme_chart.py NETWORK_JSON (`make bench-network`)."""

import json
import sys
from pathlib import Path

from figures import number

DELAY_MS = 2
SYSTEMS = [
    ("Quorumlite, 3 nodes", "#0b6e62", "quorumlite"),
    ("PostgreSQL, 1 standby", "#76828e", "postgresql"),
    ("SQLite, not replicated", "#ccd2d8", "sqlite3"),
]
PANELS = [
    ("A page of 30 reads", "page"),
    ("With 50 writes/s elsewhere", "page, 50 writes/s"),
    ("3 reads and a transaction", "form"),
]
LEFT, TOP, PANEL_WIDTH, LONGEST_BAR, ROW_HEIGHT = 180, 76, 270, 180, 28


def text(x, y, words, attributes=""):
    return f'<text x="{x:.0f}" y="{y}" {attributes}>{words}</text>'


def panel(seconds, x, title, request):
    yield text(x, TOP - 12, title, 'font-weight="bold"')
    times = [1000 * seconds[name][request] if name in seconds else 0 for *_, name in SYSTEMS]
    for row, ((_, color, _), ms) in enumerate(zip(SYSTEMS, times, strict=True)):
        y, width = TOP + row * ROW_HEIGHT, max(1, LONGEST_BAR * ms / max(times))
        yield f'<rect x="{x}" y="{y}" width="{width:.1f}" height="20" fill="{color}"/>'
        yield text(x + width + 6, y + 15, f"{number(ms)} ms" if ms else "not measured")


def chart(results):
    bottom = TOP + len(SYSTEMS) * ROW_HEIGHT
    seconds = next(run["seconds"] for run in results["requests"] if run["delay_ms"] == DELAY_MS)
    yield (
        '<svg xmlns="http://www.w3.org/2000/svg" font-family="sans-serif" font-size="14"'
        f' fill="#1f2328" viewBox="0 0 {LEFT + len(PANELS) * PANEL_WIDTH} {bottom + 52}">'
    )
    yield '<rect width="100%" height="100%" rx="6" fill="white"/>'
    title = f"Time for a request, with {DELAY_MS} ms between the machines (less is better)"
    yield text(16, 30, title, 'font-size="17"')
    for row, (label, _, _) in enumerate(SYSTEMS):
        yield text(LEFT - 10, TOP + row * ROW_HEIGHT + 15, label, 'text-anchor="end"')
    for column, definition in enumerate(PANELS):
        yield from panel(seconds, LEFT + column * PANEL_WIDTH, *definition)
    notes = [
        f"Medians from Python with default settings, on {results['cores']} cores with a simulated"
        " delay. Each panel has its own linear scale.",
        "PostgreSQL is one round trip away, and its standby is synchronous."
        " Quorumlite's transaction runs on a follower.",
    ]
    for line, note in enumerate(notes):
        yield text(16, bottom + 20 + 18 * line, note, 'font-size="12" fill="#59636e"')
    yield "</svg>"


if __name__ == "__main__":
    print(*chart(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))), sep="\n")
