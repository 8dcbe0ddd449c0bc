"""A job queue shared by several processes. One worker completes each job, and none is lost.

    pip install quorumlite
    python worker.py 1                 # and 2, and 3, each in a terminal of its own
    python worker.py 1 --add 20        # with twenty new jobs

Each has a node of its own, and no server is needed. Kill one with kill -9: what it was at work on
is taken up again. A worker that ends takes its node along, and the last one cannot write alone:
with --stay each keeps its node open when the work is done, until its input ends (Ctrl-D).
"""

import argparse
import os
import sys
import time
from pathlib import Path

import quorumlite

RAFT = int(os.environ.get("RAFT_PORT", "7200"))
PEERS = [f"127.0.0.1:{RAFT + number}" for number in (1, 2, 3)]
LEASE = float(os.environ.get("LEASE", "10"))
"""Seconds after which another worker may claim an unfinished job."""


def claim(node: quorumlite.Node, worker: str) -> quorumlite.Row | None:
    """Claim the oldest available job, if any."""

    # The transaction is retried if another worker claims the same job first.
    def work(transaction: quorumlite.Transaction) -> quorumlite.Row | None:
        jobs = transaction.query(
            """SELECT id, number FROM job
               WHERE result IS NULL AND (taken IS NULL OR taken < unixepoch('subsec') - ?)
               ORDER BY id LIMIT 1""",
            [LEASE],
        )
        if not jobs:
            return None
        take = "UPDATE job SET worker = ?, taken = unixepoch('subsec') WHERE id = ?"
        transaction.execute(take, [worker, jobs[0]["id"]])
        return jobs[0]

    return node.run_in_transaction(work)


def main() -> None:
    """Work until everything is done."""
    options = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    options.add_argument("number", type=int, choices=(1, 2, 3))
    options.add_argument("--add", type=int, default=0, metavar="JOBS")
    options.add_argument("--stay", action="store_true", help="for the others, until input ends")
    given = options.parse_args()
    worker = f"n{given.number}"
    with quorumlite.open(
        Path("jobs") / worker,
        listen=PEERS[given.number - 1],
        peers=PEERS,
        secret=os.environ.get("SECRET"),
    ) as node:
        node.execute(
            """CREATE TABLE IF NOT EXISTS job(
                id INTEGER PRIMARY KEY, number INTEGER, worker TEXT, taken REAL, result INTEGER
            )"""
        )
        print(f"{worker}: ready", flush=True)
        if given.add:
            numbers = range(given.add)
            node.execute_batch([("INSERT INTO job(number) VALUES (?)", [n]) for n in numbers])
        while node.query("SELECT 1 FROM job WHERE result IS NULL LIMIT 1"):
            if job := claim(node, worker):
                result = job["number"] ** 2
                # Store the result only if this worker still owns the job.
                node.execute(
                    "UPDATE job SET result = ? WHERE id = ? AND worker = ?",
                    [result, job["id"], worker],
                )
                print(f"{worker}: the square of {job['number']} is {result}", flush=True)
            else:
                time.sleep(0.1)
        print(f"{worker}: all done", flush=True)
        if given.stay:
            sys.stdin.read()


if __name__ == "__main__":
    main()
