"""Measures a backup's effect on 64 writers, and its duration relative to a file copy.

Run with the interpreter that has the package (`make bench-backups`). It needs disk for the database
three times. The rounds alternate, and the medians count. The goals: a p99 of at most 1.5 times that
without a backup, and at most twice the time of copying the file and syncing it.
"""

import argparse
import asyncio
import math
import os
import random
import shutil
import tempfile
import time
from pathlib import Path
from statistics import median

from quorumlite import aio

ROW = 1000
ROWS_AT_ONCE = 4000
FILL = """
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
    INSERT INTO t(v) SELECT randomblob(?) FROM n
"""


async def fill(node, megabytes):
    """Return the number of rows, at four per page."""
    rows = megabytes * 1024
    await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB)")
    for done in range(0, rows, ROWS_AT_ONCE):
        await node.execute(FILL, [min(ROWS_AT_ONCE, rows - done), ROW])
    return rows


async def timed(work):
    begun = time.perf_counter()
    await work
    return time.perf_counter() - begun


async def writing(node, rows, writers, work):
    """Return the duration of `work` and of each write started during it."""
    times, value, running = [], os.urandom(ROW), True

    async def write():
        while running:
            values = [value, random.randint(1, rows)]
            times.append(await timed(node.execute("UPDATE t SET v = ? WHERE id = ?", values)))

    tasks = [asyncio.create_task(write()) for _ in range(writers)]
    try:
        took = await timed(work)
    finally:
        running = False
        await asyncio.gather(*tasks)
    return took, sorted(times)


def copy(source, target):
    shutil.copyfile(source, target)
    with target.open("rb+") as file:
        os.fsync(file.fileno())


def p99(times):
    return times[math.ceil(len(times) * 0.99) - 1] * 1e3


async def measure(home, options):
    made, copied = home / "backup.db", home / "copy.db"
    rounds = []
    async with aio.open(home / "node", timeout=600) as node:
        rows = await fill(node, options.megabytes)
        await writing(node, rows, options.writers, asyncio.sleep(1))
        for _ in range(options.rounds):
            busy, during = await writing(node, rows, options.writers, node.backup(made))
            made.unlink()
            calm, without = await writing(node, rows, options.writers, asyncio.sleep(max(busy, 1)))
            alone = await timed(node.backup(made))
            # Avoid the node's own file: closing it would drop SQLite's locks.
            plain = await timed(asyncio.to_thread(copy, made, copied))
            size = made.stat().st_size
            made.unlink()
            copied.unlink()
            rates = len(without) / calm, len(during) / busy
            rounds.append((p99(without), p99(during), *rates, plain, alone, busy))
    before, during, rate, busy_rate, plain, alone, busy = map(median, zip(*rounds, strict=True))
    print(f"{size / 2**20:.0f} MB, {options.writers} writers, {options.rounds} rounds")
    print(f"writes without a backup  p99 {before:8.2f} ms  {rate:7.0f} a second")
    print(f"writes during a backup   p99 {during:8.2f} ms  {busy_rate:7.0f} a second")
    print(f"  {during / before:.2f} times the p99 (goal: 1.5)")
    print(f"copy and fsync           {plain:8.2f} s")
    print(f"backup                   {alone:8.2f} s, beside the writers {busy:.2f} s")
    print(f"  {alone / plain:.2f} times the copy (goal: 2)")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1024)
    parser.add_argument("--writers", type=int, default=64)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--dir", type=Path, help="a directory on the disk to measure")
    options = parser.parse_args()
    if min(options.megabytes, options.writers, options.rounds) < 1:
        parser.error("the numbers must be 1 at least")
    if options.dir:
        options.dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="backups-", dir=options.dir) as home:
        asyncio.run(measure(Path(home), options))


if __name__ == "__main__":
    main()
