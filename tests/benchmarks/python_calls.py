"""Compares Python calls with sqlite3 and aiosqlite.

Run it with `make bench-python`, which installs the package. All read the same 50,000 rows
of 200 bytes, picked at random, one caller; the rounds alternate, and the medians count. At the end
comes what it takes to open a node in memory, and to import the package.
"""

import asyncio
import os
import random
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

import aiosqlite
import quorumlite
from quorumlite import aio, dbapi2

ROWS = [os.urandom(200) for _ in range(50_000)]
MANY = [(i, f"name {i}", i / 7) for i in range(100_000)]
ROUNDS = 9
SELECT = "SELECT v FROM t WHERE id = ?"
UPDATE = "UPDATE t SET v = ? WHERE id = ?"


def fill(connection):
    connection.execute("PRAGMA journal_mode = WAL")
    connection.execute("PRAGMA synchronous = FULL")
    connection.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB)")
    connection.execute("CREATE TABLE many(a, b, c)")
    with connection:
        connection.executemany("INSERT INTO t(v) VALUES (?)", ((row,) for row in ROWS))


def compare(what, calls, theirs, ours):
    """Time two functions, each of which makes a call for each id that it is given."""
    times = {theirs: [], ours: []}
    for _ in range(ROUNDS):
        ids = random.choices(range(1, len(ROWS) + 1), k=calls)
        for run, taken in times.items():
            started = time.perf_counter()
            run(ids)
            taken.append((time.perf_counter() - started) * 1e6 / calls)
    ratio = median(b / a for a, b in zip(*times.values(), strict=True))
    print(f"{what}: {median(times[ours]):,.1f} µs for {median(times[theirs]):,.1f}: {ratio:.2f}")


def each(call):
    return lambda ids: [call(i) for i in ids]


def reading(connection):
    assert connection.execute(SELECT, (7,)).fetchone() == (ROWS[6],)
    return each(lambda i: connection.execute(SELECT, (i,)).fetchone())


def inserting(connection):
    def insert(_):
        with connection:
            connection.executemany("INSERT INTO many VALUES (?, ?, ?)", MANY)

    return insert


def calling(connection):
    connection.create_function("plus_one", 1, lambda n: n + 1)
    sql = "SELECT sum(plus_one(id)) FROM t WHERE id <= ?"
    return lambda ids: connection.execute(sql, (len(ids),)).fetchone()


def awaited(folder):
    async def both():
        return await aiosqlite.connect(folder / "plain.db"), await aio.open(folder / "node")

    async def read(query, ids):
        for i in ids:
            await query(SELECT, (i,))

    with closing(asyncio.new_event_loop()) as loop:
        run = loop.run_until_complete
        plain, node = run(both())
        compare(
            "aio query, beside aiosqlite's execute_fetchall",
            2000,
            lambda ids: run(read(plain.execute_fetchall, ids)),
            lambda ids: run(read(node.query, ids)),
        )
        run(plain.close())
        run(node.close())


def short_transaction(node):
    def change(i):
        with node.transaction() as tx:
            tx.execute(UPDATE, (tx.query(SELECT, (i,))[0][0][::-1], i))

    write = each(lambda i: node.execute(UPDATE, (random.randbytes(200), i)))
    compare("a transaction that reads and writes, beside execute", 300, write, each(change))


def opening():
    opened, closed = [], []
    for _ in range(500):
        started = time.perf_counter()
        node = quorumlite.open(":memory:")
        between = time.perf_counter()
        node.close()
        opened.append(between - started)
        closed.append(time.perf_counter() - between)
    print(f'open(":memory:"): {median(opened) * 1e3:.2f} ms, close: {median(closed) * 1e3:.2f} ms')


def importing():
    code = "from time import perf_counter as t; s = t(); import quorumlite; print(t() - s)"
    times = [float(subprocess.check_output([sys.executable, "-c", code])) for _ in range(ROUNDS)]
    print(f"import quorumlite: {median(times) * 1e3:.1f} ms")


def main():
    print(f"Python {sys.version.split()[0]}; ours, for theirs: the ratio")
    with (
        tempfile.TemporaryDirectory() as name,
        closing(sqlite3.connect(Path(name, "plain.db"))) as plain,
        quorumlite.open(Path(name, "node")) as node,
        closing(dbapi2.connect(node)) as ours,
    ):
        fill(plain)
        fill(ours)
        query = each(lambda i: node.query(SELECT, (i,))[0])
        compare("point read by query", 20_000, reading(plain), query)
        compare("point read by dbapi2", 20_000, reading(plain), reading(ours))
        awaited(Path(name))
        compare("a call of a Python function", 20_000, calling(plain), calling(ours))
        short_transaction(node)
        compare("executemany of 100,000 rows", 1, inserting(plain), inserting(ours))
    opening()
    importing()


if __name__ == "__main__":
    main()
