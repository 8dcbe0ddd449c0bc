"""Reports the results of `make bench-peers` and `make bench-growth`.

python3 tests/benchmarks/report.py targets RESULTS.json...     compares each run with the targets
python3 tests/benchmarks/report.py tables RESULTS.json         prints every measurement of a run
python3 tests/benchmarks/report.py compare RESULTS.json        compares it with the other databases
"""

import sys

from figures import NAMES, NOT_MEASURED, Results, number, table
from targets import targets

LARGE = 500_000_000
CLUSTERS = ("quorumlite-3-apart", "hiqlite-3-fsync", "rqlite-3", "dqlite-3")
STANDALONE = ("quorumlite-1", "hiqlite-1-fsync", "rqlite-1", "dqlite-1")

# For each comparison: its systems, and each column's measurement, field and parameters.
COMPARISONS = {
    "writes": (
        [system for system in NAMES if system not in STANDALONE[1:]],
        {
            "1 caller": ("write", "per_second", {"callers": 1}),
            "64 callers": ("write", "per_second", {"callers": 64}),
            "1,000-row batches": ("batch", "per_second", {"rows": 1000}),
        },
    ),
    "reads": (
        ("rusqlite-full", *CLUSTERS),
        {
            f"`{level}`": ("read", "per_second", {"level": level, "callers": 1})
            for level in ("none", "weak", "linearizable")
        },
    ),
    "resources": (
        STANDALONE,
        {
            "idle, empty (MiB)": ("memory", "resident_mib", {}),
            "after writing (MiB)": ("disk", "resident_mib", {"bytes": LARGE}),
            "disk (MB)": ("disk", "disk_mb", {"bytes": LARGE}),
            "restart after SIGKILL (s)": ("restart", "seconds", {"bytes": LARGE}),
        },
    ),
}


def comparison(results, systems, columns):
    """Returns a table with a row for each system."""
    rows = []
    for system in systems:
        cells = []
        for measure, field, parameters in columns.values():
            found = results.find(measure, system=system, **parameters)
            cells.append("failed" if "failed" in found else number(found.get(field)))
        rows.append([NAMES[system], *(cells if any(cells) else [NOT_MEASURED, *cells[1:]])])
    return table(["", *columns], rows)


def tables(results):
    """Yields a table for each kind of measurement, with all of its fields."""

    def cell(value):
        return number(value) if isinstance(value, float | None) else str(value)

    yield results.environment()
    for measure in dict.fromkeys(row["measure"] for row in results.medians):
        rows = results.of(measure)
        fields = list(dict.fromkeys(field for row in rows for field in row if field != "measure"))
        yield f"## {measure}\n"
        yield table(fields, [[cell(row.get(field)) for field in fields] for row in rows])
    for reason in results.all.get("not_found", ()):
        yield f"Not measured: {reason}\n"


def main():
    match sys.argv[1:]:
        case ["targets", *paths] if paths:
            print(targets([Results(path) for path in paths]))
        case ["tables", path]:
            print("\n".join(tables(Results(path))))
        case ["compare", path]:
            for name, layout in COMPARISONS.items():
                print(f"## {name}\n\n{comparison(Results(path), *layout)}")
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
