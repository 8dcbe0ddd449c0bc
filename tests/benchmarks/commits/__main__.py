"""Compares the commits of two builds with each other, with SQLite and with the floor (Linux).

Run it with `make bench-commits`. The systems take turns in short rounds, so that a change in the
machine's speed affects them all. Times are medians in microseconds, and the ratio is the median of
the rounds' ratios. A missing row fails the run; a missed target is only reported.

The baseline is b1ac4099 with its defaults, so it releases the write lock before a commit is
durable (early unlock), as this build always does. This build's next transaction also waits for
that commit if it needs one of its pages, which only matters in the row with several threads.
"""

import argparse
import random
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median, quantiles
from typing import NamedTuple

import systems
from floor import Disk, Floor

COMMITS = 200
# Each node of a new cluster has read something. Commits wait for it until its read lease has ended.
SETTLING_SECONDS = 5.5
CLUSTERS = (
    systems.run_on_leader,
    systems.run_on_distant_leader,
    systems.native_follower,
    systems.http_leader,
)


class Row(NamedTuple):
    title: str
    start: Callable
    # A method of the worker with its arguments, for Quorumlite and for SQLite.
    call: tuple
    plain_call: tuple
    # The argument of `Floor`, if the row has one.
    floor_nodes: int | None = None
    # The most that this build may take of the baseline's time. In a row with a target, each commit
    # waits for one sync of its own: those of a cluster's nodes overlap.
    target: float | None = None


COMMIT = ("commit", COMMITS)
UNSYNCED = ("commit_without_sync", COMMITS)
TRANSFER = ("transfer", 100, 1)
TRANSFERS = ("transfer", 25, 16)
ROWS = {
    "native": Row(
        "native write, one caller, one node", systems.native, ("execute", COMMITS), COMMIT, 0, 0.45
    ),
    "run": Row("a driver's commit under `run`", systems.run_alone, COMMIT, COMMIT, 1, 0.7),
    "cluster": Row("the same on three nodes", systems.run_on_leader, COMMIT, COMMIT, 3, 0.7),
    "tpcb": Row(
        "TPC-B on a follower, 1 thread", systems.native_follower, TRANSFER, TRANSFER, None, 0.7
    ),
    "http": Row(
        "a write over HTTP, three nodes",
        systems.http_leader,
        ("execute_over_http", 100),
        COMMIT,
        3,
        0.6,
    ),
    "callers": Row(
        "native writes, 64 callers", systems.native, ("execute_concurrently", 40, 64), COMMIT
    ),
    "threads": Row(
        "TPC-B on a follower, 16 threads", systems.native_follower, TRANSFERS, TRANSFERS
    ),
    "normal": Row("`synchronous=NORMAL` under `run`", systems.run_alone, UNSYNCED, UNSYNCED),
    "distant": Row(
        "the same on three nodes, 2 ms apart", systems.run_on_distant_leader, UNSYNCED, UNSYNCED
    ),
}


def measure(row, options):
    """Returns the seconds of each round, by system."""
    with ExitStack() as stack:

        def folder():
            return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))).resolve()

        plain = systems.plain(stack, folder(), sys.executable)
        old = row.start(stack, folder(), options.baseline)
        new = row.start(stack, folder(), sys.executable)
        subjects = {
            "sqlite": partial(plain.call, *row.plain_call),
            "old": partial(old.call, *row.call),
            "new": partial(new.call, *row.call),
        }
        if row.floor_nodes is not None:
            subjects["floor"] = partial(Floor(stack, folder(), row.floor_nodes).measure, COMMITS)
        if row.target:
            subjects["sync"] = partial(Disk(folder()).measure, COMMITS)
        if row.start in CLUSTERS:
            time.sleep(SETTLING_SECONDS)
        for warm_up in subjects.values():
            warm_up()
        times = {name: [] for name in subjects}
        for _ in range(options.rounds):
            for name in random.sample(list(subjects), len(subjects)):
                times[name].append(subjects[name]())
        if row.start is not systems.http_leader:
            old.call("check")
            new.call("check")
        return times


def judge(target, times, ratio):
    """Returns the ratio of the times apart from the sync, and the verdict.

    That ratio is the one that counts if the sync alone takes more than the target allows.
    """
    rounds = zip(times["sync"], times["old"], times["new"], strict=True)
    rest = median((new - sync) / (old - sync) for sync, old, new in rounds)
    if median(times["sync"]) > target * median(times["old"]):
        verdict = f"≤ {target} apart from the sync: {'met' if rest <= target else 'MISSED'}"
    else:
        verdict = f"≤ {target}: {'met' if ratio <= target else 'MISSED'}"
    return [f"{rest:.2f}", verdict]


def report(row, times):
    cells = [
        f"{median(times[name]) * 1e6:,.{0 if median(times[name]) > 1e-4 else 1}f}"
        if name in times
        else ""
        for name in ("sqlite", "floor", "sync", "old", "new")
    ]
    low, ratio, high = quantiles(
        new / old for old, new in zip(times["old"], times["new"], strict=True)
    )
    cells.append(f"{ratio:.2f} ({low:.2f} to {high:.2f})")
    cells += judge(row.target, times, ratio) if row.target else ["", ""]
    print("|", " | ".join([row.title, *cells]), "|", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", help="the Python that has the other build")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=list(ROWS))
    parser.add_argument("--rounds", type=int, default=21, help="(21)")
    parser.add_argument("--dir", help="a folder on the disk to measure")
    options = parser.parse_args()
    times = "SQLite | floor | one sync | baseline | this build"
    print(f"| µs | {times} | ratio (quartiles) | apart from the sync | target |")
    print(f"|---|{'--:|' * 7}---|")
    for name in options.rows:
        report(ROWS[name], measure(ROWS[name], options))


if __name__ == "__main__":
    main()
