"""Measures web requests with a delay between the machines (`make bench-network`, Linux).

Quorumlite runs three nodes in their own processes. PostgreSQL is one round trip away from its
client, and one from its synchronous standby. Missed targets are only reported.
"""

import argparse
import json
import os
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

import pages
import postgres
import tenants
from clients import Client, Postgres, Sqlite, start_nodes
from relay import measure_round_trip

PARTS = ("requests", "writes", "pauses", "writers", "databases")
# Longer than a node keeps the write lock after its last transaction.
LOCK_LINGER = 0.1


@contextmanager
def started(system, options, delay=0):
    """Start a system with the tables, and yield its clients. A cluster's leader is the last."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
        if system == "quorumlite":
            clients = start_nodes(stack, folder, 3, delay)
        elif system == "sqlite3":
            clients = [Client(stack, Sqlite, folder / "plain.db") for _ in range(2)]
        else:
            sockets = postgres.start(stack, folder, 1, delay)
            clients = [Client(stack, Postgres, sockets) for _ in range(2)]
        clients[-1].call(pages.create)
        yield clients


def verdict(value, limit):
    return f"[at most {limit}: {'met' if value <= limit else 'MISSED'}]"


def measure_requests(system, options, delay):
    """Return the median time of each kind of request, in seconds."""
    with started(system, options, delay) as clients:
        first, last, times = clients[0], clients[-1], {}

        def median(client, request, pause=0):
            return client.call(pages.median_time, request, options.seconds, pause)

        times["form"] = median(first, pages.form, LOCK_LINGER)
        times["form, lock kept"] = median(first, pages.form)
        clients[1].call(pages.keep_doing, pages.page, 0.1)
        times["form, another node reads"] = median(first, pages.form, LOCK_LINGER)
        times["form, lock kept, another node reads"] = median(first, pages.form)
        clients[1].call(pages.stop)
        # For a cluster, the slower of a follower and the leader.
        times["page"] = max(median(client, pages.page) for client in (first, last))
        clients[1].call(pages.keep_doing, pages.write, 0.1, 5)
        readers = [client for client in (first, last) if client is not clients[1]]
        times["page, 50 writes/s"] = max(median(client, pages.page) for client in readers)
        clients[1].call(pages.stop)
    return times


def report_requests(options):
    found, undelayed = [], {}
    for delay_ms in options.delays:
        round_trip = measure_round_trip(delay_ms / 1000) if delay_ms else 0
        print(f"A delay of {delay_ms:g} ms; the measured round trip is {round_trip * 1000:.2f} ms")
        times = {name: measure_requests(name, options, delay_ms / 1000) for name in options.systems}
        for request, ours in times["quorumlite"].items():
            line = "".join(f"{each[request] * 1000:9.2f} ms {name}" for name, each in times.items())
            if request.startswith("page"):
                ratio = ours / times["sqlite3"][request]
                line += f"  {ratio:.2f} x sqlite3 {verdict(ratio, 2)}"
            elif delay_ms:
                limit = 4.3 if request == "form, another node reads" else 3.3
                line += f"  {ours / round_trip:.2f} round trips {verdict(ours / round_trip, limit)}"
                if request in undelayed:
                    line += f", {(ours - undelayed[request]) / round_trip:.2f} due to the delay"
            else:
                undelayed[request] = ours
            print(f"  {request:36}{line}", flush=True)
        found.append({"delay_ms": delay_ms, "seconds": times})
    return found


def report_writes(options):
    """Compare the rate of 64 callers with that of another build, in alternating rounds."""
    builds = {"this build": sys.path}
    if options.baseline:
        builds["baseline"] = [str(options.baseline), *sys.path]
    rates = {name: [] for name in builds}
    for _ in range(options.rounds):
        for name, path in builds.items():
            with patch.object(sys, "path", path), started("quorumlite", options) as nodes:
                rates[name].append(nodes[-1].call(pages.write_rate, 64, options.seconds))
    medians = {name: statistics.median(each) for name, each in rates.items()}
    for name, each in rates.items():
        ratio = medians[name] / medians.get("baseline", medians[name])
        print(
            f"64 writers and no reader, {name}: {medians[name]:.0f} a second "
            f"({min(each):.0f} to {max(each):.0f}), {ratio:.2f} x baseline"
        )


def measure_pause(options, victim, is_graceful):
    """Return the longest write on a follower, while all nodes read and one of them ends."""
    with started("quorumlite", options, 0.002) as nodes:
        for node in nodes:
            node.call(pages.keep_doing, pages.page, 0.05)
        time.sleep(0.5)
        nodes[0].start(pages.longest_write, 2)
        time.sleep(0.5)
        if is_graceful:
            nodes[victim].call(pages.close)
        nodes[victim].process.kill()
        return nodes[0].result()


def report_pauses(options):
    for name, victim in (("a follower", 1), ("the leader", 2)):
        for verb, limit in (("is killed", 0.7), ("closes", 0.1)):
            all_pauses = [
                measure_pause(options, victim, verb == "closes") for _ in range(options.rounds)
            ]
            pause = statistics.median(all_pauses)
            print(
                f"{name} with a read lease {verb}: writes pause for {pause:.3f} s "
                f"(at worst {max(all_pauses):.3f}) {verdict(pause, limit)}",
                flush=True,
            )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--delays", nargs="+", type=float, default=[0, 2, 20], help="in ms")
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement (2)")
    parser.add_argument("--rounds", type=int, default=5, help="of writes and pauses (5)")
    parser.add_argument("--databases", type=int, default=10_000, help="how many (10,000)")
    parser.add_argument("--kilobytes", type=int, default=50, help="of each of those (50)")
    parser.add_argument("--no-postgresql", action="store_true")
    parser.add_argument("--baseline", type=Path, help="another build, from pip install --target")
    parser.add_argument("--dir", type=Path, default="/var/tmp", help="on the disk to measure")
    parser.add_argument("--json", type=Path, help="where to write the times of the requests")
    options = parser.parse_args()
    options.systems = ["sqlite3", "quorumlite", *([] if options.no_postgresql else ["postgresql"])]
    if "requests" in options.parts:
        results = {"cores": os.cpu_count(), "requests": report_requests(options)}
        if options.json:
            options.json.write_text(json.dumps(results, indent=1) + "\n")
    if "writes" in options.parts:
        report_writes(options)
    if "pauses" in options.parts:
        report_pauses(options)
    if "writers" in options.parts:
        tenants.report_writers(options)
    if "databases" in options.parts:
        tenants.report_databases(options)


if __name__ == "__main__":
    main()
