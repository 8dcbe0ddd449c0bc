"""Measures offline writes in large numbers and in large tables (`make bench-offline-scale`).

Sending a backlog beside a live query is compared with sending it alone. An offline write and the
query that shows it, in a large table, are compared with the same in a small one. Each figure is
printed with PASS or FAIL, and the exit status is 1 if any fails.
"""

import argparse
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import quorumlite

SEND_TARGET = 2
SIZE_TARGET = 1.5
TIMEOUT = 600
SMALL = 500
COLUMNS = "chat INTEGER, id TEXT, text TEXT"
TABLES = {
    "rowid": f"CREATE TABLE message({COLUMNS}, PRIMARY KEY(id))",
    "WITHOUT ROWID": f"CREATE TABLE message({COLUMNS}, PRIMARY KEY(chat, id)) WITHOUT ROWID",
}
# All rows share the first column of the key, so that column alone finds them all.
FILL = """
    WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < ?)
    INSERT INTO message SELECT 1, printf('%07d', i), 'Hello' FROM n
"""
INSERT = "INSERT INTO message VALUES (1, ?, 'New')"
# Each has the suffix that makes its key from that of an existing row.
WRITES = {
    "insert": (INSERT, "+"),
    "update": ("UPDATE message SET text = 'Changed' WHERE chat = 1 AND id = ?", ""),
    "delete": ("DELETE FROM message WHERE chat = 1 AND id = ?", ""),
}
READ = "SELECT text FROM message WHERE chat = 1 AND id = ?"
LATEST = "SELECT id, text FROM message ORDER BY id DESC LIMIT 20"


@contextmanager
def open_server(folder: Path) -> Iterator[quorumlite.Node]:
    secret = "only for this benchmark"
    options = {"listen": "127.0.0.1:0", "secret": secret, "timeout": TIMEOUT}
    with quorumlite.open(folder / "server", **options) as server:
        yield server


@contextmanager
def open_device(folder: Path, server: quorumlite.Node) -> Iterator[quorumlite.Node]:
    """Open a device that has all databases of `server`, and is offline."""
    token = server.issue_token("phone", rights="write", databases=["main", "*"])
    options = {"join": [server.status().address], "token": token, "timeout": TIMEOUT}
    with quorumlite.open(folder / "device", role="learner", offline_writes=True, **options) as node:
        node.suspend()
        yield node


def send(device: quorumlite.Node) -> float:
    """Return the seconds that the pending writes take to reach the cluster."""
    start = time.perf_counter()
    device.resume()
    device.outbox.flush(timeout=TIMEOUT)
    seconds = time.perf_counter() - start
    assert not device.outbox.rejected()
    return seconds


def measure_sending(folder: Path, writes: int, is_watched: bool) -> float:
    with open_server(folder) as server:
        server.execute(TABLES["rowid"])
        with open_device(folder, server) as device:
            for number in range(writes):
                device.execute(INSERT, [f"{number:07}"])
            if is_watched:
                with ThreadPoolExecutor(1) as pool, device.watch(LATEST) as watch:
                    next(watch)
                    consumer = pool.submit(list, watch)
                    seconds = send(device)
                consumer.result()
            else:
                seconds = send(device)
        assert server.query_value("SELECT count(*) FROM message") == writes
    return seconds


def measure_writes(folder: Path, schema: str, large: int) -> dict[tuple[str, int], list[float]]:
    """Return the seconds of each write with its read, by the kind of write and the table's rows."""
    times = defaultdict(list)
    with open_server(folder) as server:
        for rows in (SMALL, large):
            database = server.create_database(str(rows))
            database.execute(schema)
            database.execute(FILL, [rows])
        with open_device(folder, server) as device:
            databases = {rows: device.database(str(rows)) for rows in (SMALL, large)}
            # The sizes alternate, so that the machine's drift affects both.
            for step in range(0, SMALL, 2):
                for kind, (sql, suffix) in WRITES.items():
                    for rows, database in databases.items():
                        key = f"{step * rows // SMALL:07}{suffix}"
                        start = time.perf_counter()
                        changed = database.execute(sql, [key]).rows_affected
                        found = len(database.query(READ, [key]))
                        times[kind, rows].append(time.perf_counter() - start)
                        assert (changed, found) == (1, kind != "delete")
            send(device)
    return times


def report(name: str, ratio: float, target: float, details: str) -> bool:
    verdict = "PASS" if ratio <= target else "FAIL"
    print(f"{verdict} {name}: {ratio:.2f} (target: at most {target}; {details})", flush=True)
    return ratio <= target


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", type=Path, help="where the databases are made")
    parser.add_argument("--writes", type=int, default=10_000, help="how many are sent")
    parser.add_argument("--rounds", type=int, default=3, help="how often they are sent each way")
    parser.add_argument("--rows", type=int, default=520_000, help="the size of a large table")
    arguments = parser.parse_args()
    passed = []

    sent = defaultdict(list)
    for is_watched in [False, True] * arguments.rounds:
        with tempfile.TemporaryDirectory(dir=arguments.dir) as folder:
            sent[is_watched].append(measure_sending(Path(folder), arguments.writes, is_watched))
    alone, watched = median(sent[False]), median(sent[True])
    name = f"sending {arguments.writes:,} writes beside a live query, against none"
    details = f"{watched:.2f} s against {alone:.2f} s"
    passed.append(report(name, watched / alone, SEND_TARGET, details))

    for table, schema in TABLES.items():
        with tempfile.TemporaryDirectory(dir=arguments.dir) as folder:
            times = measure_writes(Path(folder), schema, arguments.rows)
        for kind in WRITES:
            small, large = median(times[kind, SMALL]), median(times[kind, arguments.rows])
            slowest = max(times[kind, arguments.rows])
            name = f"{kind} in a {table} table of {arguments.rows:,} rows, against {SMALL}"
            details = f"{large * 1e3:.2f} ms against {small * 1e3:.2f} ms"
            details += f", at most {slowest * 1e3:.1f} ms"
            passed.append(report(name, large / small, SIZE_TARGET, details))
    sys.exit(not all(passed))


if __name__ == "__main__":
    main()
