"""Compares transactions with sqlite3 and PostgreSQL (`make bench-transactions`, Linux).

It fails if any data is wrong or a Quorumlite transaction fails. Missed targets are only reported.
"""

import argparse
import os
import shutil
import stat
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import large
import postgres
import throughput
from clients import Client, Postgres, Sqlite, start_nodes
from workloads import WORKLOADS


class Row(NamedTuple):
    nodes: int
    writers: int  # Processes that write.
    threads: int  # In each of them.
    slow: bool  # Whether each sync takes 1 ms longer.
    target: float | None  # A multiple of sqlite3; None: ahead of PostgreSQL.


ROWS = {
    "single-1": Row(1, 1, 1, False, 0.35),
    "single-16": Row(1, 1, 16, False, 1.0),
    "follower-16": Row(3, 1, 16, False, 0.6),
    "slow-single-16": Row(1, 1, 16, True, 4),
    "slow-follower-16": Row(3, 1, 16, True, 3),
    "all-nodes-6": Row(3, 3, 6, False, None),
}
SYSTEMS = ("sqlite3", "postgresql", "quorumlite")
MAX_HEAP_MIB = 256
# A node starves if it has less than this fraction of an equal share of the commits.
MIN_SHARE = 0.5


@contextmanager
def started(system, row, options):
    """Start a system with an empty database, and yield its clients."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
        if row.slow:
            # PostgreSQL's user must be able to read the library.
            library = Path(shutil.copy(options.slow_disk, folder))
            library.chmod(0o755)
            stack.enter_context(
                patch.dict(os.environ, LD_PRELOAD=str(library), SYNC_DELAY_US="1000")
            )
        if system == "quorumlite":
            yield start_nodes(stack, folder, row.nodes)
        elif system == "sqlite3":
            yield [Client(stack, Sqlite, folder / "plain.db") for _ in range(row.writers)]
        else:
            sockets = postgres.start(stack, folder, row.nodes - 1)
            yield [Client(stack, Postgres, sockets) for _ in range(row.writers)]


def verdict(target, met):
    return f"  [{target}: {'met' if met else 'MISSED'}]"


def report_throughput(name, workload, options):
    row, rates = ROWS[name], {}
    for system in options.systems:
        with started(system, row, options) as clients:
            each, errors = throughput.measure(
                clients, row.writers, row.threads, WORKLOADS[workload], options.seconds
            )
        rate = rates[system] = sum(each)
        line = f"{name:17}{workload:7}{system:11}{rate:7.0f} commits/s, {errors.total()} failed"
        if baseline := rates.get("sqlite3"):
            line += f", {rate / baseline:.2f} x sqlite3"
        if system == "quorumlite":
            if row.target and baseline:
                line += verdict(f"at least {row.target}", rate >= row.target * baseline)
            if not row.target and "postgresql" in rates:
                line += verdict("ahead of PostgreSQL", rate > rates["postgresql"])
            if row.writers > 1:
                shares = " / ".join(f"{share:.0f}" for share in each)
                line += verdict(f"none starves, {shares}", min(each) > MIN_SHARE * rate / len(each))
        print(line, flush=True)
        if errors and system == "quorumlite":
            raise RuntimeError(f"transactions failed: {dict(errors)}")


def report_heap(options):
    with started("quorumlite", ROWS["follower-16"], options) as nodes:
        peaks = large.peak_heaps(nodes, options.megabytes)
    for role, peak in zip(("writing follower", "other follower", "leader"), peaks, strict=True):
        line = f"{options.megabytes} MB transaction: {role:17}{peak:5} MiB of heap"
        print(line + verdict(f"under {MAX_HEAP_MIB}", peak < MAX_HEAP_MIB), flush=True)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    for flag, names in (
        ("--rows", [*ROWS, "heap"]),
        ("--systems", SYSTEMS),
        ("--workloads", list(WORKLOADS)),
    ):
        parser.add_argument(flag, nargs="+", choices=names, default=names)
    parser.add_argument("--seconds", type=float, default=5, help="of each measurement (5)")
    parser.add_argument("--megabytes", type=int, default=2000, help="of `heap` (2000)")
    parser.add_argument("--dir", type=Path, default="/var/tmp", help="on the disk to measure")
    parser.add_argument("--slow-disk", type=Path, help="the library built from slow_disk.c")
    options = parser.parse_args()
    options.systems = [system for system in SYSTEMS if system in options.systems]
    if not options.slow_disk and any(ROWS[name].slow for name in ROWS.keys() & options.rows):
        parser.error("the slow rows need --slow-disk")
    options.dir = options.dir.resolve()
    options.dir.mkdir(parents=True, exist_ok=True)
    reachable = all(p.stat().st_mode & stat.S_IXOTH for p in (options.dir, *options.dir.parents))
    if "postgresql" in options.systems and postgres.USER and not reachable:
        print(f"The user {postgres.USER} cannot enter {options.dir}: all systems use /var/tmp.")
        options.dir = Path("/var/tmp")
    return options


def main():
    options, failures = parse_options(), []

    def attempt(name, report, *arguments):
        try:
            report(*arguments, options)
        except RuntimeError as error:
            print(f"{name} FAILED: {error}", flush=True)
            failures.append(name)

    for name in options.rows:
        if name in ROWS:
            for workload in options.workloads:
                attempt(f"{name} {workload}", report_throughput, name, workload)
        elif "quorumlite" in options.systems:
            attempt(name, report_heap)
    if failures:
        raise SystemExit(f"failed: {', '.join(failures)}")


if __name__ == "__main__":
    main()
