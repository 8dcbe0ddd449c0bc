"""The targets, and the tables that the benchmark prints."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from timing import Timing

# Any other row above this ratio needs a reason in docs/reference/performance.md.
LIMIT = 2.0
# The highest ratios for the large size, by interface and feature.
TARGETS = {
    ("python", "point_read"): 1.0,
    ("python", "join"): 1.0,
    ("python", "scan"): 1.0,
    ("python", "vector_search"): 1.0,
    ("python", "objects"): 1.2,
    ("python", "stream"): 1.0,
    ("python", "execute_many"): 1.3,
    ("python", "script"): 1.3,
    ("python", "load"): 2.5,
    ("python", "start_up"): 2.0,
    ("node", "execute_many"): 1.3,
    ("run", "point_read"): 1.15,
    ("run", "scan"): 1.15,
    ("run", "immediate_read"): 8.0,
    ("tool", "load"): 2.5,
    ("tool", "import_csv"): 1.2,
}


def target_of(interface: str, feature: str, size: str) -> float | None:
    return TARGETS.get((interface, feature)) if size == "large" else None


@dataclass(frozen=True)
class Result:
    interface: str
    feature: str
    size: str
    timing: Timing

    def verdict(self) -> str:
        ratio = round(self.timing.ratio, 2)
        if target := target_of(self.interface, self.feature, self.size):
            return f"≤ {target:g}: {'met' if ratio <= target else 'MISSED'}"
        return f"above {LIMIT:g}" if ratio > LIMIT else ""


def save(results: Iterable[Result], path: Path) -> None:
    path.write_text(json.dumps([asdict(result) for result in results], indent=1) + "\n")


def load(path: Path) -> list[Result]:
    rows = json.loads(path.read_text())
    return [Result(**row | {"timing": Timing(**row["timing"])}) for row in rows]


def markdown(head: Sequence[str], text_columns: int, rows: Iterable[Sequence[str]]) -> str:
    rule = "|" + "---|" * text_columns + "--:|" * (len(head) - text_columns)
    first, *rest = (f"| {' | '.join(cells)} |".replace("|  ", "| ") for cells in (head, *rows))
    return "\n".join([first, rule, *rest])


def microseconds(seconds: float) -> str:
    return f"{seconds * 1e6:,.{1 if seconds < 1e-4 else 0}f}"


def worst_first(results: Iterable[Result]) -> str:
    def cells(result: Result) -> list[str]:
        timing = result.timing
        names = [result.interface, result.feature, result.size]
        times = map(microseconds, (timing.sqlite, timing.quorumlite))
        spread = f"{timing.lowest:.2f} to {timing.highest:.2f}"
        return [*names, *times, f"{timing.ratio:.2f}", spread, result.verdict()]

    head = "interface", "feature", "size", "SQLite, µs", "Quorumlite, µs", "ratio", "range"
    ordered = sorted(results, key=lambda result: -result.timing.ratio)
    return markdown([*head, "target"], 3, map(cells, ordered))


def by_interface(results: Sequence[Result]) -> str:
    """A row for each feature and a column for each interface, with the ratio of each size."""
    ratios: dict[tuple[str, str], list[str]] = {}
    for result in results:
        ratio = result.timing.ratio
        text = f"{ratio:.{0 if ratio >= 9.95 else 1}f}"
        ratios.setdefault((result.feature, result.interface), []).append(text)
    features, interfaces = (list(dict.fromkeys(names)) for names in zip(*ratios, strict=True))
    rows = (
        [f"`{feature}`", *(" / ".join(ratios.get((feature, it), [])) for it in interfaces)]
        for feature in features
    )
    return markdown(["", *interfaces], 1, rows)
