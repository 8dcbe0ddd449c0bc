"""Measures how many seconds of acknowledged writes a restore loses after a kill.

A process writes as fast as it can and says what was acknowledged. It is killed at a random moment,
and its backups are restored.
"""

import argparse
import random
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import uuid

import quorumlite

WRITER = """
import sys, time, quorumlite
backups = quorumlite.Backups(sys.argv[2], continuous=float(sys.argv[3]))
node = quorumlite.open(sys.argv[1], backups=backups)
node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
while node.status().backup_index < node.status().applied_index:
    time.sleep(0.01)
while True:
    row = node.execute("INSERT INTO t(v) VALUES (randomblob(100))").last_insert_rowid
    print(row, time.time(), flush=True)
"""


def lost_seconds(url: str | None, continuous: float) -> float:
    """From the first acknowledged write that the restore lacks to the last one."""
    with tempfile.TemporaryDirectory() as folder:
        store = f"{url or folder}/{uuid.uuid4()}"
        command = [sys.executable, "-c", WRITER, f"{folder}/node", store, str(continuous)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as writer:
            lines = [writer.stdout.readline()]
            threading.Timer(continuous * random.uniform(1, 2) + 0.5, writer.kill).start()
            lines += writer.stdout
        acknowledged = [line.split() for line in lines if line.endswith("\n")]
        with quorumlite.open(":memory:", restore=quorumlite.Restore(store)) as node:
            rows, last = node.query("SELECT count(*), ifnull(max(id), 0) FROM t")[0]
        if rows != last:
            sys.exit("rows are missing before the last one")
        lost = [float(at) for row, at in acknowledged if int(row) > last]
        return lost[-1] - lost[0] if lost else 0.0


def main() -> None:
    """Print a line for each value of `continuous`."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", help="a store, with credentials in the environment; or a folder")
    parser.add_argument("--kills", type=int, default=20)
    arguments = parser.parse_args()
    for continuous in (1.0, 0.1):
        begun = time.monotonic()
        lost = [lost_seconds(arguments.url, continuous) for _ in range(arguments.kills)]
        print(
            f"continuous={continuous}: median {statistics.median(lost):.2f} s lost, "
            f"at most {max(lost):.2f} s ({len(lost)} kills in {time.monotonic() - begun:.0f} s)"
        )


if __name__ == "__main__":
    main()
