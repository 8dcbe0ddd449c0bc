"""Checks that VACUUM on one node takes at most three times as long as in plain SQLite.

Run with the interpreter that has the package (`make bench-vacuum`).
"""

import argparse
import contextlib
import sqlite3
import tempfile
import time
from pathlib import Path
from statistics import median

import quorumlite

LIMIT = 3
FILL = """
    PRAGMA journal_mode = WAL;
    CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows})
    SELECT random() AS k, randomblob(200) AS v FROM n;
    CREATE INDEX by_k ON t(k);
"""


def measure(database):
    """Return the median seconds of three runs, each after deleting a tenth of the rows."""
    times = []
    for run in range(3):
        database.execute("DELETE FROM t WHERE rowid % 10 = ?", [run])
        start = time.perf_counter()
        database.execute("VACUUM")
        times.append(time.perf_counter() - start)
    return median(times)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--dir", type=Path, help="a directory on the disk to measure")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="vacuum-", dir=options.dir) as home:
        file = Path(home, "plain.db")
        with contextlib.closing(sqlite3.connect(file, isolation_level=None)) as plain:
            plain.executescript(FILL.format(rows=options.rows))
        with quorumlite.open(Path(home, "node"), boot=file, timeout=600) as node:
            ours = measure(node)
        with contextlib.closing(sqlite3.connect(file, isolation_level=None)) as plain:
            theirs = measure(plain)
    passed = ours <= LIMIT * theirs
    print(f"{'pass' if passed else 'fail'}: {ours:.2f} s, and {theirs:.2f} s in SQLite")
    raise SystemExit(not passed)


if __name__ == "__main__":
    main()
