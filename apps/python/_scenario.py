"""What all Python scenarios share. See ../README.md."""

import hashlib
import json
import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor


def scaled(count):
    """`count` multiplied by the run's scale, and at least 4."""
    return max(4, round(count * float(os.environ.get("SCALE", 1))))


def progress(done, total):
    if done == total // 2:
        # One write, so that the lines of concurrent workers do not mix.
        os.write(1, b"halfway\n")


def steps(count):
    """Like `range(count)`, and reports the halfway point."""
    for step in range(count):
        progress(step, count)
        yield step


def in_threads(function, count):
    """The results of `function(0)` to `function(count - 1)`, which run concurrently."""
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(function, range(count)))


def in_processes(function, count):
    """Like `in_threads`, in new interpreters."""
    with ProcessPoolExecutor(count, multiprocessing.get_context("spawn")) as pool:
        return list(pool.map(function, range(count)))


def digest(rows):
    """The number of rows, and a hash that ignores their order."""
    lines = sorted(map(repr, rows))
    return [len(lines), hashlib.sha256("\n".join(lines).encode()).hexdigest()[:16]]


def report(**result):
    print("result", json.dumps(result), flush=True)
