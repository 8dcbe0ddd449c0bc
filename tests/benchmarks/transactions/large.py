"""Measures the heap of a large transaction."""

from contextlib import closing
from pathlib import Path

from workloads import expect

COLUMNS = "(id INTEGER PRIMARY KEY, n INTEGER, v TEXT)"
HEAP_ROW_BYTES = 1000
# Seconds for a node to apply the large transaction.
APPLY_TIMEOUT = 600


def write(database, rows):
    with closing(database.connect()) as connection, connection:
        connection.execute(f"CREATE TABLE t{COLUMNS}")
        values = ((i, 1, str(i).zfill(HEAP_ROW_BYTES)) for i in range(rows))
        connection.executemany("INSERT INTO t VALUES (?, ?, ?)", values)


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
