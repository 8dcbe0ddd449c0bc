"""Compares the commits of two builds with each other, with SQLite and with the floor (Linux).

Run it with `make bench-commits`. The systems take turns in short rounds, so that a change in the
machine's speed affects them all. Times are medians in microseconds, and the ratio is the median of
the rounds' ratios. A missing row fails the run; a missed target is only reported.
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
from floor import Floor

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
    floor_nodes: int | None
    # The most that this build may take of the baseline's time.
    target: float | None


COMMIT = ("commit", COMMITS)
UNSYNCED = ("commit_without_sync", COMMITS)
ROWS = {
    "native": Row(
        "native write, one caller, one node", systems.native, ("execute", COMMITS), COMMIT, 0, 0.5
    ),
    "callers": Row(
        "native writes, 64 callers",
        systems.native,
        ("execute_concurrently", 40, 64),
        COMMIT,
        None,
        0.55,
    ),
    "run": Row("a driver's commit under `run`", systems.run_alone, COMMIT, COMMIT, 1, 0.55),
    "cluster": Row("the same on three nodes", systems.run_on_leader, COMMIT, COMMIT, 3, 0.5),
    "normal": Row(
        "on one node with `synchronous=NORMAL`", systems.run_alone, UNSYNCED, UNSYNCED, 1, None
    ),
    "distant": Row(
        "the same on three nodes, 2 ms apart",
        systems.run_on_distant_leader,
        UNSYNCED,
        UNSYNCED,
        None,
        None,
    ),
    "tpcb": Row(
        "TPC-B on a follower, 1 thread",
        systems.native_follower,
        *[("transfer", 100, 1)] * 2,
        None,
        0.55,
    ),
    "threads": Row(
        "the same with 16 threads", systems.native_follower, *[("transfer", 25, 16)] * 2, None, 0.7
    ),
    "request": Row(
        "connect, read one row and close under `run`",
        systems.run_alone,
        *[("serve_request", 300)] * 2,
        None,
        0.5,
    ),
    "http": Row(
        "a write over HTTP, three nodes",
        systems.http_leader,
        ("execute_over_http", 100),
        COMMIT,
        3,
        0.5,
    ),
    # Two processes of one build can differ by 5 %.
    "read": Row("point read under `run`", systems.run_alone, *[("read", 10_000)] * 2, None, 1.05),
    "scan": Row("scan under `run`", systems.run_alone, *[("scan", 8)] * 2, None, 1.05),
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


def report(row, times):
    cells = [
        f"{median(times[name]) * 1e6:,.{0 if median(times[name]) > 1e-4 else 1}f}"
        if name in times
        else ""
        for name in ("sqlite", "floor", "old", "new")
    ]
    low, ratio, high = quantiles(
        new / old for old, new in zip(times["old"], times["new"], strict=True)
    )
    verdict = f"≤ {row.target}: {'met' if ratio <= row.target else 'MISSED'}" if row.target else ""
    cells += [f"{ratio:.2f} ({low:.2f} to {high:.2f})", verdict]
    print("|", " | ".join([row.title, *cells]), "|", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", help="the Python that has the other build")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=list(ROWS))
    parser.add_argument("--rounds", type=int, default=21, help="(21)")
    parser.add_argument("--dir", help="a folder on the disk to measure")
    options = parser.parse_args()
    print("| µs | SQLite | floor | baseline | this build | ratio (quartiles) | target |")
    print("|---|--:|--:|--:|--:|--:|---|")
    for name in options.rows:
        report(ROWS[name], measure(ROWS[name], options))


if __name__ == "__main__":
    main()
