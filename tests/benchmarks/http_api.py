"""Compares the HTTP API with rqlite's under wrk, on Linux (make bench-http).

docs/reference/performance.md describes the method. A wrong response or a missing row fails the
run; a missed target is only reported.
"""

import argparse
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

from http_cluster import AUTHORIZATION, running, sql, wait_for

CONNECTIONS = 64
READ_ROWS = 10_000
VALUE = random.Random(0).randbytes(100).hex()
# For each operation: the path, the statements, and the text in a correct response.
OPERATIONS = {
    "write": (
        "/db/execute",
        [["INSERT INTO written (value) VALUES (?)", VALUE]],
        '"rows_affected":1',
    ),
    "read": (
        "/db/query",
        [
            ["SELECT value FROM stored WHERE id = ?", index + 1]
            for index in random.Random(0).sample(range(READ_ROWS), READ_ROWS)
        ],
        f'"values":[["{VALUE}"]]',
    ),
}
# Targets for Quorumlite's figure divided by rqlite's.
TARGETS = {
    "writes a second": ("≥ 2.5", lambda ratio: ratio >= 2.5),
    "server CPU per write, µs": ("≤ 1/3", lambda ratio: ratio <= 1 / 3),
    "server CPU per read, µs": ("≤ 1/3", lambda ratio: ratio <= 1 / 3),
}


def cpu_seconds(cluster):
    """The user and system time of all nodes: fields 14 and 15 in proc_pid_stat(5)."""
    ticks = 0
    for process in cluster.processes.values():
        fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def create_tables(leader):
    for table in ["written", "stored"]:
        sql(leader, f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, value TEXT)")
    ids = json.dumps(list(range(1, READ_ROWS + 1)))
    sql(leader, ["INSERT INTO stored SELECT value, ? FROM json_each(?)", VALUE, ids])


def run_load(cluster, operation, seconds):
    """Sends requests to the leader. Returns the number of responses, and the figures by name."""
    path, statements, expected = OPERATIONS[operation]
    bodies = cluster.folder / "bodies"
    bodies.write_text("\n".join(json.dumps([statement]) for statement in statements))
    leader = cluster.leader()
    command = ["wrk", "--threads=1", f"--connections={CONNECTIONS}", f"--duration={seconds}s"]
    command += ["--timeout=30s", f"--script={Path(__file__).with_suffix('.lua')}"]
    command += ["-H", f"Authorization: {AUTHORIZATION}", "-H", "Content-Type: application/json"]
    command += [f"http://{leader}{path}", bodies, expected]

    before = cpu_seconds(cluster)
    summary = subprocess.check_output(command, text=True).splitlines()[-1]
    # Include the work of followers that are still applying the writes.
    [[last]] = sql(leader, "SELECT max(id) FROM written")
    for address in cluster.addresses:
        wait_for("replication", sql, address, ["SELECT 1 FROM written WHERE id = ?", last], "none")
    cpu = cpu_seconds(cluster) - before

    count, failed, duration_us, p99_us = map(int, summary.split())
    if failed or not count:
        raise RuntimeError(f"{cluster.system}: {failed} {operation}s failed, {count} succeeded")
    if cluster.leader() != leader:
        raise RuntimeError(f"{cluster.system}: the leader changed under load")
    return count, {
        f"{operation}s a second": count / duration_us * 1e6,
        f"server CPU per {operation}, µs": cpu / count * 1e6,
        f"{operation} latency, p99, µs": p99_us,
    }


def measure(cluster, seconds):
    """Returns the figures of a new cluster, after checking that every node has every write."""
    create_tables(cluster.leader())
    warm_up_writes, _ = run_load(cluster, "write", 1)
    writes, write_figures = run_load(cluster, "write", seconds)
    _, read_figures = run_load(cluster, "read", seconds)
    acknowledged = warm_up_writes + writes
    for address in cluster.addresses:
        [[rows]] = sql(address, ["SELECT count(*) FROM written WHERE value = ?", VALUE], "none")
        # Each of the two runs of wrk abandons at most one write per connection.
        if not acknowledged <= rows <= acknowledged + 2 * CONNECTIONS:
            raise RuntimeError(f"{cluster.system}: {rows} rows after {acknowledged} writes")
    return write_figures | read_figures


def report(size, rounds):
    for name in rounds["quorumlite"][0]:
        ours, theirs = ([each[name] for each in rounds[s]] for s in ["quorumlite", "rqlite"])
        ratios = [a / b for a, b in zip(ours, theirs, strict=True)]
        ratio, verdict = statistics.median(ratios), ""
        if name in TARGETS:
            target, is_met = TARGETS[name]
            verdict = f"{target}: {'met' if is_met(ratio) else 'MISSED'}"
        print(
            f"| {size} | {name} | {statistics.median(ours):,.0f} | {statistics.median(theirs):,.0f}"
            f" | {ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f}) | {verdict} |",
            flush=True,
        )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quorumlite", required=True, metavar="PROGRAM")
    parser.add_argument("--rqlite", required=True, metavar="PROGRAM")
    parser.add_argument("--dir", required=True, help="a folder on the disk to measure")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=3, help="of each measurement")
    args = parser.parse_args()
    if not shutil.which("wrk"):
        sys.exit("wrk is missing: apt-get install wrk")

    print("| nodes | figure | Quorumlite | rqlite | ratio (range) | target |")
    print("|---|---|---|---|---|---|")
    for size in args.nodes:
        rounds = {"quorumlite": [], "rqlite": []}
        for number in range(args.rounds):
            for system in sorted(rounds, reverse=number % 2 == 1):
                with running(system, getattr(args, system), size, args.dir) as cluster:
                    rounds[system].append(measure(cluster, args.seconds))
        report(size, rounds)


if __name__ == "__main__":
    main()
