"""Measures the time of operations on a large table, and the heap of a large transaction."""

import sqlite3
import time
from contextlib import closing
from pathlib import Path

from workloads import expect

COLUMNS = "(id INTEGER PRIMARY KEY, n INTEGER, v TEXT)"
# With the two integers, a row has about 110 bytes.
TEXT_BYTES = 100
HEAP_ROW_BYTES = 1000
# Seconds for a node to apply the large transaction.
APPLY_TIMEOUT = 600


def fill(connection, rows, size=TEXT_BYTES):
    connection.execute(f"CREATE TABLE t{COLUMNS}")
    values = ((i, 1, str(i).zfill(size)) for i in range(rows))
    connection.executemany("INSERT INTO t VALUES (?, ?, ?)", values)


def write_file(path, rows):
    with closing(sqlite3.connect(path)) as connection, connection:
        fill(connection, rows)


def operations(database, rows, file):
    """Return the seconds of each operation, including its commit."""
    with closing(database.connect()) as connection:
        execute = connection.execute

        def iterate():
            expect("rows read", sum(row[1] for row in execute("SELECT * FROM t")), rows)

        def rebuild():
            execute("BEGIN")
            execute(f"CREATE TABLE rebuilt{COLUMNS}")
            execute("INSERT INTO rebuilt SELECT id, n + 1, v FROM t")
            execute("DROP TABLE t")
            execute("ALTER TABLE rebuilt RENAME TO t")

        seconds = {}
        for name, operation, count, n in (
            ("executemany", lambda: fill(connection, rows), rows, 1),
            ("cursor over all", iterate, rows, 1),
            ("update all", lambda: execute("UPDATE t SET n = n + 1"), rows, 2),
            ("rebuild", rebuild, rows, 3),
            ("delete half", lambda: execute("DELETE FROM t WHERE id % 2 = 0"), rows // 2, 3),
            ("load", lambda: database.load(file), rows, 1),
        ):
            start = time.perf_counter()
            with connection:
                operation()
            seconds[name] = time.perf_counter() - start
            found = execute("SELECT count(*), sum(n), sum(length(v)) FROM t").fetchall()
            expect(name, found, [(count, count * n, count * TEXT_BYTES)])
    return seconds


def write(database, rows):
    with closing(database.connect()) as connection, connection:
        fill(connection, rows, HEAP_ROW_BYTES)


def check(database, rows):
    sql = "SELECT count(*), sum(length(v)) FROM t"
    found = database.node.query(sql, consistency="linearizable", timeout=APPLY_TIMEOUT)
    expect("rows and bytes", found, [(rows, rows * HEAP_ROW_BYTES)])


def heap(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) >> 10


def peak_heaps(nodes, megabytes):
    """Commit one transaction on the first node. Return each node's peak anonymous memory in MiB."""
    rows, peaks = megabytes * 1_000_000 // HEAP_ROW_BYTES, list(map(heap, nodes))
    for node, step in [(nodes[0], write), *((node, check) for node in nodes)]:
        node.start(step, rows)
        while not node.pipe.poll(0.01):
            peaks = list(map(max, peaks, map(heap, nodes), strict=True))
        node.result()
    return peaks
