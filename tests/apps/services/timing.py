"""Times an application's requests on plain SQLite and on three nodes, in turns."""

import re
import statistics
import time
from dataclasses import dataclass

from common import HTTP, check
from transactions.relay import measure_round_trip

from .machines import ROUND_TRIP, create_machines
from .run import Run

# How many writes give the reads something to return.
ITEMS = 20
# The first requests of each kind fill caches and run the jobs that earlier writes have left.
WARM_UP = 10
# Seconds of reads before those. The time of a request to n8n varies by a quarter while the compiler
# and the heap of its process settle.
SETTLE_TIME = 40
# Seconds between two requests. An application may go on working after it has answered, which
# would slow the other one down.
PAUSE = 0.1


@dataclass
class Times:
    """The medians for one kind of request: seconds, and commits before the answer."""

    plain: float
    replicated: float
    commits: float


def count_commits(machine):
    with HTTP.open(f"http://{machine.health}/metrics", timeout=5) as response:
        metrics = response.read().decode()
    return int(re.search(r"^quorumlite_commit_index\S* (\d+)", metrics, re.M)[1])


def compare(plain, replicated, send, count):
    """Calls `send(application, number)` for both applications, and alternates their order."""
    seconds, commits = {plain: [], replicated: []}, {plain: [], replicated: []}
    for number in range(WARM_UP + count):
        for application in (plain, replicated) if number % 2 else (replicated, plain):
            time.sleep(PAUSE)
            before = count_commits(replicated.machine)
            started = time.perf_counter()
            send(application, number)
            seconds[application].append(time.perf_counter() - started)
            commits[application].append(count_commits(replicated.machine) - before)
    samples = seconds[plain], seconds[replicated], commits[replicated]
    return Times(*(statistics.median(values[WARM_UP:]) for values in samples))


def measure(plain, replicated, options):
    """Takes two objects of one application, and returns the cells of its row after the name."""
    folder = plain.home / "runs"
    with (
        create_machines(plain, folder / "timed-original", None, 1) as one,
        create_machines(replicated, folder / "timed-cluster", options.tool, 3) as three,
    ):
        for application, machines in (plain, one), (replicated, three):
            Run(application, machines, options.timeout).start()
            for number in range(ITEMS):
                application.write(1, f"key1x{number}")
        settled = time.monotonic() + SETTLE_TIME
        while time.monotonic() < settled:
            plain.typical_read()
            replicated.typical_read()
        round_trip = measure_round_trip(ROUND_TRIP)
        reads = compare(plain, replicated, lambda a, _: a.typical_read(), options.requests)
        writes = compare(plain, replicated, lambda a, n: a.write(0, f"key0x{n}"), options.requests)
    check(writes.commits > 0, "the node has counted no commit for a write")
    extra = (writes.replicated - writes.plain) / round_trip / writes.commits
    return [
        f"{round_trip * 1000:.2f} ms",
        f"{reads.plain * 1000:.2f} ms",
        f"{reads.replicated * 1000:.2f} ms",
        f"**{reads.replicated / reads.plain:.2f}**",
        f"{reads.commits:g}",
        f"{writes.plain * 1000:.1f} ms",
        f"{writes.replicated * 1000:.1f} ms",
        f"{writes.commits:g}",
        f"**{extra:.1f}**",
    ]
