"""Measures `quorumlite run` with many writers, rows and databases (`make bench-pages`).

Each figure is printed with PASS or FAIL. The exit status is 1 if any of them fails. Linux only.
"""

import argparse
import json
import os
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from unittest.mock import patch

import large
import postgres
import throughput
from clients import Client, Postgres, Sqlite
from workloads import ACCOUNTS, Parent, TpcB, expect, scalar

# The systems take turns, and each figure is the median of the rounds.
ROUNDS = 3
TOOL = [sys.executable, "-m", "quorumlite"]
# Stands for the application, whose environment the clients then use.
WAIT = "import json, os; print(json.dumps(dict(os.environ)), flush=True); input()"


class Machine:
    """A `quorumlite run` for the databases in `folder`, until `stack` closes."""

    def __init__(self, stack, folder, *flags, **options):
        folder.mkdir(exist_ok=True)
        self.stack, self.folder = stack, folder
        variables = {f"QUORUMLITE_{name.upper()}": value for name, value in options.items()}
        command = [*TOOL, "run", "--database", f"{folder}/", *flags, "--"]
        self.process = subprocess.Popen(
            [*command, sys.executable, "-c", WAIT],
            env=os.environ | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=stack.enter_context(open(folder.with_suffix(".log"), "a")),  # noqa: SIM115
        )
        stack.callback(self.process.wait)
        stack.callback(self.process.terminate)

    def wait(self):
        self.variables = json.loads(self.process.stdout.readline())
        return self

    def client(self):
        with patch.dict(os.environ, self.variables):
            return Client(self.stack, Sqlite, self.folder / "app.db")

    def is_leader(self):
        command = [*TOOL, "status", "--json", self.folder / ".quorumlite"]
        status = json.loads(subprocess.check_output(command))
        return status["leader_id"] == status["node_id"]


def start_machines(stack, folder, count):
    """The leader is last in the returned list."""
    if count == 1:
        return [Machine(stack, folder / "pages").wait()]
    with ExitStack() as probes:
        sockets = [probes.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in "abc"]
        addresses = [f"127.0.0.1:{it.getsockname()[1]}" for it in sockets]
    shared = {"peers": ",".join(addresses), "secret": "only for this benchmark"}
    machines = [
        Machine(stack, folder / f"pages{i}", "--instances", "all", listen=address, **shared)
        for i, address in enumerate(addresses)
    ]
    return sorted((machine.wait() for machine in machines), key=Machine.is_leader)


def alternate(measure, *subjects):
    rounds = [[measure(subject) for subject in subjects] for _ in range(ROUNDS)]
    return [median(values) for values in zip(*rounds, strict=True)]


def commit_rate(start, writers, threads, workload, options):
    with tempfile.TemporaryDirectory(dir=options.dir) as folder, ExitStack() as stack:
        clients = start(stack, Path(folder))
        rates, errors = throughput.measure(clients, writers, threads, workload, options.seconds)
    expect("failed transactions", dict(errors), {})
    return sum(rates)


def processes(_stack, _folder, options):
    def start_pages(stack, folder):
        (machine,) = start_machines(stack, folder, 1)
        return [machine.client() for _ in range(4)]

    def start_postgres(stack, folder):
        sockets = postgres.start(stack, folder, 0)
        return [Client(stack, Postgres, sockets) for _ in range(4)]

    ours, theirs = alternate(
        lambda start: commit_rate(start, 4, 4, Parent, options), start_pages, start_postgres
    )
    yield ours >= 1.2 * theirs, f"{ours:.0f}/s, {ours / theirs:.2f} x PostgreSQL (at least 1.2)"


class ReadThenWrite(TpcB):
    """A deferred transaction that writes what it has read."""

    def run(self, cursor, random):
        account = random.randint(1, ACCOUNTS)
        cursor.execute("BEGIN")
        ((balance,),) = cursor.execute(self.balance, (account,)).fetchall()
        cursor.execute("UPDATE account SET balance = ? WHERE id = ?", (balance + 1, account))
        cursor.execute(self.history, (account, 1, 1))

    def check(self, cursor, commits):
        expect("history rows", scalar(cursor, "SELECT count(*) FROM history"), commits)
        expect("the total", scalar(cursor, "SELECT sum(balance) FROM account"), commits)


def deferred(stack, folder, options):
    for nodes in (1, 3):
        clients = [machine.client() for machine in start_machines(stack, folder, nodes)]
        seconds = ROUNDS * options.seconds
        rates, errors = throughput.measure(clients, nodes, 8, ReadThenWrite, seconds)
        share = errors.total() / (errors.total() + sum(rates) * seconds)
        yield share < 0.01, f"{nodes} nodes: {sum(rates):.0f}/s, {share:.2%} fail (under 1%)"


def count_rows(database):
    with closing(database.connect()) as connection:
        return scalar(connection.cursor(), "SELECT count(*) FROM t")


def heap(stack, folder, options):
    machines, rows = start_machines(stack, folder, 3), options.megabytes * 1000
    clients = [machine.client() for machine in machines]
    peaks = [0] * 4
    for client, *call in [(clients[0], large.write, rows), *((it, count_rows) for it in clients)]:
        client.start(*call)
        while not client.pipe.poll(0.01):
            peaks = list(map(max, peaks, map(large.heap, [clients[0], *machines]), strict=True))
        expect("the rows", client.result() or rows, rows)
    roles = "application", "its node, a follower", "other follower", "leader"
    for role, peak in zip(roles, peaks, strict=True):
        yield peak < 256, f"{options.megabytes} MB, {role}: {peak} MiB (under 256)"


def use_databases(database, numbers, script):
    for number in numbers:
        with closing(sqlite3.connect(database.path.with_name(f"{number}.db"))) as connection:
            connection.executescript(script)


def many(stack, folder, options):
    with ExitStack() as first:
        (machine,) = start_machines(first, folder, 1)
        clients, start = [machine.client() for _ in range(4)], time.monotonic()
        for i, client in enumerate(clients):
            numbers = range(i, options.databases, len(clients))
            client.start(use_databases, numbers, "CREATE TABLE t AS SELECT 1")
        for client in clients:
            client.result()
        yield True, f"{options.databases} databases created in {time.monotonic() - start:.1f} s"
    start = time.monotonic()
    (machine,) = start_machines(stack, folder, 1)
    seconds = time.monotonic() - start
    yield seconds < 2, f"the application starts again after {seconds:.2f} s (under 2)"
    machine.client().call(use_databases, [0, options.databases - 1], "SELECT * FROM t")
    time.sleep(5)
    status = Path(f"/proc/{machine.process.pid}/status").read_text()
    peak = int(status.split("VmHWM:")[1].split()[0]) >> 10
    yield peak < 100, f"the node's peak memory is {peak} MiB (under 100)"


def main():
    figures = {it.__name__: it for it in (deferred, processes, heap, many)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--figures", nargs="+", choices=figures, default=list(figures))
    parser.add_argument("--seconds", type=float, default=2, help="of each round (2)")
    parser.add_argument("--megabytes", type=int, default=2000, help="of `heap` (2000)")
    parser.add_argument("--databases", type=int, default=10_000, help="of `many` (10000)")
    parser.add_argument("--dir", default="/var/tmp", help="which PostgreSQL's user can enter")
    options, failed = parser.parse_args(), False
    for name in options.figures:
        with tempfile.TemporaryDirectory(dir=options.dir) as folder, ExitStack() as stack:
            for passed, text in figures[name](stack, Path(folder).resolve(), options):
                print(f"{'PASS' if passed else 'FAIL'}  {name:10}{text}", flush=True)
                failed |= not passed
    sys.exit(int(failed))


if __name__ == "__main__":
    main()
