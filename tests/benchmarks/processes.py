"""Measures several processes that share one node (`make bench-processes`, Linux).

Each figure is printed with PASS or FAIL. The exit status is 1 if any of them fails.
"""

import argparse
import os
import re
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random
from statistics import median

from quorumlite import dbapi2
from transactions import postgres, throughput
from transactions.clients import Client, Postgres, Quorumlite, Sqlite
from transactions.workloads import ACCOUNTS, WORKLOADS, TpcB, expect, scalar

# The systems take turns, and each figure is the median of the rounds.
ROUNDS = 5
KILLS = 15
READ = "SELECT balance FROM account WHERE id = {}"


def alternate(measure, *subjects):
    rounds = [[measure(subject) for subject in subjects] for _ in range(ROUNDS)]
    return [median(values) for values in zip(*rounds, strict=True)]


def microseconds(call, seconds):
    """Return the mean time of `call`, which takes a random account number."""
    keys = Random(0).choices(range(1, ACCOUNTS + 1), k=100)
    call(1)
    count, start = 0, time.perf_counter()
    while (elapsed := time.perf_counter() - start) < seconds:
        for key in keys:
            call(key)
        count += len(keys)
    return elapsed / count * 1e6


def share(stack, folder, count):
    """Start processes that open one directory. The first to open it is the owner."""
    return [Client(stack, Quorumlite, folder / "node", {}) for _ in range(count)]


def create_databases(folder):
    """Create the same tables in both embedded systems. Return their paths."""
    with ExitStack() as stack:
        for client in (*share(stack, folder, 1), Client(stack, Sqlite, folder / "plain.db")):
            client.call(throughput.create, TpcB)
    return folder / "node", folder / "plain.db"


def longest_write(database, seconds):
    """Write continuously. Return the longest call in seconds, and the owner at the end."""
    with closing(database.connect()) as connection:
        cursor, longest, end = connection.cursor(), 0, time.monotonic() + seconds
        balance = scalar(cursor, READ.format(1))
        while (start := time.monotonic()) < end:
            database.node.execute("UPDATE account SET balance = balance + 1 WHERE id = 1")
            longest, balance = max(longest, time.monotonic() - start), balance + 1
        expect("the balance", scalar(cursor, READ.format(1)), balance)
    return longest, database.node.status().owner_pid


def takeover(stack, folder, seconds):
    (owner,), pauses = share(stack, folder, 1), []
    owner.call(throughput.create, TpcB)
    for _ in range(KILLS):
        (client,) = share(stack, folder, 1)
        client.start(longest_write, seconds)
        time.sleep(seconds / 2)
        owner.process.kill()
        pause, pid = client.result()
        expect("the new owner", pid, client.process.pid)
        pauses.append(pause)
        owner = client
    pause = median(pauses)
    yield pause <= 0.3, f"median pause {pause:.3f} s (at most 0.3), longest {max(pauses):.3f} s"


def time_reads(database, seconds):
    with closing(database.connect()) as connection:
        connection.autocommit = True
        cursor, sql = connection.cursor(), READ.format(database.mark)

        def call(key):
            cursor.execute(sql, (key,))
            expect("the row", cursor.fetchall(), [(0,)])

        return microseconds(call, seconds)


def read(stack, folder, seconds):
    clients = share(stack, folder, 2)[1], Client(stack, Postgres, postgres.start(stack, folder, 0))
    for client in clients:
        client.call(throughput.create, TpcB)
    ours, theirs = alternate(lambda client: client.call(time_reads, seconds), *clients)
    ratio = ours / theirs
    yield ratio <= 0.6, f"{ours:.1f} µs, PostgreSQL {theirs:.1f}: {ratio:.2f} x (at most 0.6)"


def commit(stack, folder, seconds):
    sockets = postgres.start(stack, folder, 0)
    systems = share(stack, folder, 4), [Client(stack, Postgres, sockets) for _ in range(4)]

    def rate(clients, workload):
        rates, errors = throughput.measure(clients, 4, 4, workload, ROUNDS * seconds)
        expect("failed transactions", dict(errors), {})
        return sum(rates)

    for name, workload in WORKLOADS.items():
        ours, theirs = (rate(clients, workload) for clients in systems)
        yield ours > theirs, f"{name}: {ours:.0f} commits/s, PostgreSQL {theirs:.0f} (faster)"


def start_gunicorn(stack, engine, path):
    """Serve django_page.py with three workers, and return its URL."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
        arguments = f"-m gunicorn -w 3 -b fd://{listener.fileno()} --log-level warning django_page"
        server = subprocess.Popen(
            [sys.executable, *arguments.split()],
            cwd=Path(__file__).parent,
            env=os.environ | {"DATABASE_ENGINE": engine, "DATABASE_NAME": str(path)},
            pass_fds=[listener.fileno()],
        )
    stack.callback(server.wait)
    stack.callback(server.terminate)
    with urllib.request.urlopen(url, timeout=60) as response:
        expect("the page", response.read(), b"[0, 0, 0, 0, 0]")
    return url


def django(stack, folder, seconds):
    def rate(url):
        report = subprocess.check_output(["wrk", "-t1", "-c6", f"-d{seconds}", url], text=True)
        expect("failed requests", re.findall("Non-2xx.*|Socket errors.*", report), [])
        return float(re.search(r"Requests/sec:\s*(\S+)", report)[1])

    directory, file = create_databases(folder)
    ours, theirs = alternate(
        rate,
        start_gunicorn(stack, "quorumlite.django", directory),
        start_gunicorn(stack, "django.db.backends.sqlite3", file),
    )
    ratio = ours / theirs
    yield ratio >= 0.75, f"{ours:.0f} pages/s, sqlite3 {theirs:.0f}: {ratio:.2f} x (at least 0.75)"


def time_connections(path, seconds):
    driver, sql = dbapi2 if Path(path).is_dir() else sqlite3, READ.format("?")

    def call(key):
        connection = driver.connect(path)
        expect("the row", connection.execute(sql, (key,)).fetchall(), [(0,)])
        connection.close()

    return microseconds(call, seconds)


def connect(stack, folder, seconds):
    paths = create_databases(folder)
    for role in ("owner", "client"):
        if role == "client":
            share(stack, folder, 1)
        with ExitStack() as processes:
            clients = [Client(processes, str, path) for path in paths]
            ours, theirs = alternate(lambda c: c.call(time_connections, seconds), *clients)
        ratio = ours / theirs
        yield ratio <= 2, f"{role}: {ours:.1f} µs, sqlite3 {theirs:.1f}: {ratio:.2f} x (at most 2)"


def main():
    figures = {figure.__name__: figure for figure in (takeover, read, commit, django, connect)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--figures", nargs="+", choices=figures, default=list(figures))
    parser.add_argument("--seconds", type=int, default=1, help="of each round (1)")
    parser.add_argument("--dir", default="/var/tmp", help="which PostgreSQL's user can enter")
    options, failed = parser.parse_args(), False
    for name in options.figures:
        with tempfile.TemporaryDirectory(dir=options.dir) as folder, ExitStack() as stack:
            for passed, text in figures[name](stack, Path(folder).resolve(), options.seconds):
                print(f"{'PASS' if passed else 'FAIL'}  {name:9}{text}", flush=True)
                failed |= not passed
    sys.exit(int(failed))


if __name__ == "__main__":
    main()
