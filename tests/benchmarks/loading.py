"""Measures a large load into a cluster: time, memory, disk use and write latency.

Run it with `make bench-load`, which installs the package. Three processes on this machine,
so it needs disk for the file about twelve times. A follower loads, while the leader writes.
"""

import argparse
import contextlib
import multiprocessing
import socket
import sqlite3
import tempfile
import threading
import time
from pathlib import Path
from statistics import median

import quorumlite

TIMEOUT = 600
TABLES = "CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB); CREATE TABLE beat(n);"
FILL = """
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
    INSERT INTO t(v) SELECT randomblob(1000) FROM n
"""


def free_address():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def member(options, pipe):
    """Call the requested methods until None is received."""
    with quorumlite.open(**options, secret="only for this benchmark", timeout=TIMEOUT) as node:
        pipe.send(None)
        for method, *arguments in iter(pipe.recv, None):
            outcome = getattr(node, method)(*arguments)
            pipe.send(outcome[0][0] if method == "query" else getattr(outcome, "hash", None))


def ask(pipe, *call):
    pipe.send(call)
    return pipe.recv()


def megabytes_in(folder):
    total = 0
    for file in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total >> 20


def heap(process):
    """Return its anonymous memory in megabytes (Linux only)."""
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) >> 10


def measure(home, megabytes, stack):
    file, rows = home / "large.db", megabytes * 1024
    with contextlib.closing(sqlite3.connect(file)) as plain, plain:
        plain.executescript(TABLES)
        plain.execute(FILL, [rows])
    addresses, folders = [free_address() for _ in range(3)], [home / f"n{i}" for i in range(3)]
    processes, pipes = [], []
    for i, folder in enumerate(folders):
        pipe, theirs = multiprocessing.Pipe()
        options = {"dir": folder, "listen": addresses[i], "join": addresses[: min(i, 1)]}
        processes.append(multiprocessing.Process(target=member, args=[options, theirs]))
        processes[-1].start()
        stack.callback(processes[-1].kill)
        theirs.close()
        pipe.recv()
        pipes.append(pipe)
    ask(pipes[0], "execute_script", TABLES)

    load = threading.Thread(target=ask, args=[pipes[1], "load", file])
    waits, counts, memory, disk, begun = [], set(), 0, 0, time.perf_counter()
    load.start()
    while load.is_alive():
        asked = time.perf_counter()
        ask(pipes[0], "execute", "INSERT INTO beat VALUES (1)")
        waits.append(time.perf_counter() - asked)
        counts.add(ask(pipes[2], "query", "SELECT coalesce(max(id), 0) FROM t"))
        memory, disk = max(memory, *map(heap, processes)), max(disk, *map(megabytes_in, folders))
        load.join(0.1)
    took = time.perf_counter() - begun
    for pipe in pipes:
        ask(pipe, "execute", "DELETE FROM beat")
    for pipe in pipes:
        counts.add(ask(pipe, "query", "SELECT count(*) FROM t"))
    hashes = {ask(pipe, "content_hash") for pipe in pipes}
    logs, left = (max(megabytes_in(folder / part) for folder in folders) for part in ["log", ""])
    print(f"{file.stat().st_size >> 20} MB into three nodes: {took:.1f} s")
    print(f"writes meanwhile: median {median(waits):.3f} s, longest {max(waits):.1f} s")
    print(f"most memory of a node: {memory} MB; most disk: {disk} MB")
    print(f"afterwards: {left} MB on disk, {logs} MB of it log")
    if counts - {0} != {rows} or len(hashes) != 1:
        raise SystemExit(f"readers saw {counts} rows, and the nodes have {len(hashes)} contents")
    print("readers saw none of it or all, and the nodes are equal")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1024)
    parser.add_argument("--dir", type=Path, help="a directory on the disk to measure")
    options = parser.parse_args()
    if options.dir:
        options.dir.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="load-", dir=options.dir))
        measure(Path(home), options.megabytes, stack)


if __name__ == "__main__":
    main()
