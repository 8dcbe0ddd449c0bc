"""Loads benchmark results and formats numbers."""

import json
import time
from pathlib import Path

NAMES = {
    "rusqlite-full": "SQLite",
    "rusqlite-grouped": "SQLite, group commit",
    "quorumlite-1": "**Quorumlite, 1 node**",
    "quorumlite-3-apart": "**Quorumlite, 3 processes**",
    "hiqlite-1-fsync": "hiqlite, 1 node",
    "hiqlite-3-fsync": "hiqlite, 3 nodes",
    "hiqlite-3-default": "hiqlite, 3 nodes, before fsync",
    "rqlite-1": "rqlite, 1 node",
    "rqlite-3": "rqlite, 3 nodes",
    "rqlite-3-gathered": "rqlite, 3 nodes, batched",
    "dqlite-1": "dqlite, 1 node",
    "dqlite-3": "dqlite, 3 nodes",
}
TIMES = "\u00d7"
NOT_MEASURED = "not measured"


def number(value):
    """Three significant digits, with k for thousands."""
    if value is None:
        return ""
    if value >= 99_950:
        return f"{value / 1000:.0f}k"
    if value >= 999.5:
        return f"{value / 1000:.1f}k"
    return f"{value:.0f}" if value >= 99.5 else f"{value:.1f}" if value >= 9.95 else f"{value:.2f}"


class Results:
    """The medians of one run."""

    def __init__(self, path):
        self.all = json.loads(Path(path).read_text(encoding="utf-8"))
        self.medians = self.all["medians"]

    def of(self, measure):
        return [m for m in self.medians if m["measure"] == measure]

    def find(self, measure, **what):
        """The one measurement that has exactly these properties, or an empty one."""
        optional = {"through", "callers", "level", "rows", "bytes", "counters", "idle", "node"}
        for m in self.of(measure):
            present = {k: v for k, v in m.items() if k in optional or k == "system"}
            if present == what:
                return m
        return {}

    def values(self, measure, key):
        return sorted({m[key] for m in self.of(measure) if key in m})

    def disk(self):
        """Describes the disk by its sync time."""
        micros = self.all["machine"].get("sync_us")
        return f"{number(micros / 1000)} ms fsync" if micros else "unknown disk"

    def environment(self):
        """When, where and how it was measured."""
        run, machine = self.all, self.all["machine"]
        day = time.strftime("%Y-%m-%d %H:%M", time.gmtime(machine["unix_time"]))
        return (
            f"*{day} UTC; {machine['cores']} cores ({machine['cpu']}), Linux {machine['kernel']},"
            f" {self.disk()}, load {machine['load_at_start']} before the start; medians of"
            f" {run['rounds']} rounds, each measurement {run['seconds']} s.*\n"
        )


def table(head, rows):
    lines = ["| " + " | ".join(head) + " |", "|---|" + "---:|" * (len(head) - 1)]
    lines += ["| " + " | ".join(row) + " |" for row in rows]
    return "\n".join(lines) + "\n"
