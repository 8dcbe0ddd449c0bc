"""Prints the README's bar chart as SVG: readme_chart.py RESULTS_JSON."""

import sys

from figures import Results, number

# Each system's durable configurations. The chart shows the fastest one.
SYSTEMS = [
    ("Quorumlite", "#0b6e62", ["quorumlite-3-apart"]),
    ("rqlite", "#76828e", ["rqlite-3", "rqlite-3-gathered"]),
    ("hiqlite", "#76828e", ["hiqlite-3-fsync"]),
    ("dqlite", "#76828e", ["dqlite-3"]),
    ("SQLite, not replicated", "#ccd2d8", ["rusqlite-full", "rusqlite-grouped"]),
]
PANELS = [
    ("Writes/s, 1 caller", "write", [{"callers": 1}]),
    ("Writes/s, 64 callers", "write", [{"callers": 64}]),
    ("Point reads/s, 1 caller", "read", [{"callers": 1, "level": x} for x in ("none", "weak")]),
]
LEFT, TOP, PANEL_WIDTH, LONGEST_BAR, ROW_HEIGHT = 180, 76, 230, 165, 28


def text(x, y, words, attributes=""):
    return f'<text x="{x:.0f}" y="{y}" {attributes}>{words}</text>'


def rate(results, measure, system, cases):
    """The rate in the first of `cases` that the system supports, or 0."""
    found = (results.find(measure, system=system, **case) for case in cases)
    return next((result["per_second"] for result in found if result), 0)


def panel(results, x, title, measure, cases):
    yield text(x, TOP - 12, title, 'font-weight="bold"')
    rates = [max(rate(results, measure, name, cases) for name in names) for *_, names in SYSTEMS]
    for row, ((_, color, _), value) in enumerate(zip(SYSTEMS, rates, strict=True)):
        y, width = TOP + row * ROW_HEIGHT, LONGEST_BAR * value / (max(rates) or 1)
        yield f'<rect x="{x}" y="{y}" width="{width:.1f}" height="20" fill="{color}"/>'
        yield text(x + width + 6, y + 15, number(value) if value else "not measured")


def chart(results):
    machine, bottom = results.all["machine"], TOP + len(SYSTEMS) * ROW_HEIGHT
    yield (
        '<svg xmlns="http://www.w3.org/2000/svg" font-family="sans-serif" font-size="14"'
        f' fill="#1f2328" viewBox="0 0 {LEFT + len(PANELS) * PANEL_WIDTH} {bottom + 52}">'
    )
    yield '<rect width="100%" height="100%" rx="6" fill="white"/>'
    yield text(16, 30, "Three-node clusters with durable writes (more is better)", 'font-size="17"')
    for row, (label, _, _) in enumerate(SYSTEMS):
        yield text(LEFT - 10, TOP + row * ROW_HEIGHT + 15, label, 'text-anchor="end"')
    for column, definition in enumerate(PANELS):
        yield from panel(results, LEFT + column * PANEL_WIDTH, *definition)
    notes = [
        f"{machine['cores']} cores, {machine['sync_us']} µs per disk sync,"
        f" medians of {results.all['rounds']} rounds. Each panel has its own linear scale.",
        "The clients of rqlite and SQLite batch concurrent writes."
        " Reads use each system's weakest consistency level.",
    ]
    for line, note in enumerate(notes):
        yield text(16, bottom + 20 + 18 * line, note, 'font-size="12" fill="#59636e"')
    yield "</svg>"


if __name__ == "__main__":
    print(*chart(Results(sys.argv[1])), sep="\n")
