"""Compares the performance targets with measured results."""

from collections.abc import Callable
from dataclasses import dataclass

from figures import NOT_MEASURED, TIMES, Results, number, table

ONE, THREE, APART = "quorumlite-1", "quorumlite-3", "quorumlite-3-apart"
SHAPES = {ONE: "1 node", THREE: "3 in-process nodes", APART: "3 processes"}
OF_SQLITE = f"({TIMES} SQLite)"
COMPARISONS = {"≤": float.__le__, "<": float.__lt__, "≥": float.__ge__}


@dataclass
class Target:
    """One line of the table."""

    words: str
    comparison: str
    bound: float
    figure: Callable[[Results], float | None]
    # A run smaller than the target specifies is inconclusive.
    is_full: Callable[[Results], bool] = lambda _: True

    def cell(self, results):
        value = self.figure(results)
        if value is None:
            return NOT_MEASURED
        if not self.is_full(results):
            return f"{number(value)} (run too small)"
        met = COMPARISONS[self.comparison](float(value), float(self.bound))
        return number(value) if met else f"**{number(value)}**"


def figure(measure, name, system, **what):
    """The largest matching value, such as the worst of three processes."""

    def of(results):
        wanted = {"system": system, "through": None, **what}
        found = [m for m in results.of(measure) if all(m.get(k) == v for k, v in wanted.items())]
        values = [None if "failed" in m else m.get(name) for m in found]
        return None if None in values else max(values, default=None)

    return of


def at_least(amount, measure, name, system):
    return lambda results: (figure(measure, name, system)(results) or 0) >= amount


def over_local_read(level, system):
    def of(results):
        ours, local = (
            figure("read", "per_second", system, level=one, callers=1)(results)
            for one in (level, "session")
        )
        return ours / local if ours and local else None

    return of


def writes():
    for words, callers, name, comparison, alone, together in (
        ("write latency, {} " + OF_SQLITE, 1, "p50_ratio", "≤", 1.3, 2.5),
        ("64-caller throughput, {} " + OF_SQLITE, 64, "per_second_ratio", "≥", 25, 12),
        ("256-caller throughput, {} " + OF_SQLITE, 256, "per_second_ratio", "≥", 50, 18),
        ("CPU per write, {} (µs)", 64, "cpu_us", "≤", 7, 24),
    ):
        for system, shape in SHAPES.items():
            bound = alone if system == ONE else together
            of = figure("write", name, system, callers=callers)
            yield Target(words.format(shape), comparison, bound, of)
    for system in (ONE, APART):
        words = f"write p99/p50, {SHAPES[system]}"
        full = at_least(30, "long", "seconds", system)
        yield Target(words, "≤", 3, figure("long", "p99_over_p50", system), full)
    of = figure("batch", "per_second_ratio", ONE, rows=1000)
    yield Target(f"batch throughput {OF_SQLITE}", "≥", 0.8, of)


def reads():
    for callers, who, bound in ((1, "one caller", 2), (16, "16 callers", 3)):
        of = figure("read", "per_second_ratio", ONE, level="session", callers=callers)
        yield Target(f"read throughput, {who} {OF_SQLITE}", "≥", bound, of)
    for level, where, system in (
        ("linearizable", "standalone", ONE),
        ("weak", "leader", APART),
    ):
        words = f"`{level}` throughput, {where} ({TIMES} local)"
        yield Target(words, "≥", 0.8, over_local_read(level, system))
    of = figure("read", "per_second", APART, level="linearizable", callers=16, through="follower")
    yield Target("`linearizable` reads/s, follower, 16 callers", "≥", 60_000, of)


def others():
    words = f"write p99 during a snapshot ({TIMES} normal)"
    full = at_least(500e6, "snapshot", "bytes", THREE)
    yield Target(words, "≤", 1.5, figure("snapshot", "p99_ratio", THREE), full)
    places = {ONE: "standalone", APART: "member"}
    for system, resident, wakeups in ((ONE, 15, 5), (APART, 18, 30)):
        of = figure("memory", "resident_mib", system)
        yield Target(f"idle memory, {places[system]} (MiB)", "≤", resident, of)
        of = figure("memory", "wakeups_per_second", system)
        yield Target(f"idle wake-ups/s, {places[system]}", "<", wakeups, of)
    for system, place in places.items():
        of = figure("million", "resident_mib", system)
        full = at_least(1e6, "million", "writes", system)
        yield Target(f"memory after 1M writes, {place} (MiB)", "≤", 64, of, full)
    for words, comparison, bound, name in (
        ("write throughput", "≥", 0.9, "per_second_ratio"),
        ("read latency", "≤", 1.5, "read_p50_us_ratio"),
    ):
        of, full = figure("size", name, ONE), at_least(5e9, "size", "bytes", ONE)
        yield Target(f"{words}, 5 GB vs. 10 MB", comparison, bound, of, full)


def targets(runs):
    """Returns the table, with a column for each run."""
    head = ["**bold** is missed", "target", *(run.disk() for run in runs)]
    rows = [
        [t.words, f"{t.comparison}{t.bound:,g}", *(t.cell(run) for run in runs)]
        for t in (*writes(), *reads(), *others())
    ]
    return table(head, rows)
