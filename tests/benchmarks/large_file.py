"""Puts a large existing database on three machines, and then replaces one of them (Linux).

Run it with `make bench-large-file`. All machines are `quorumlite run` on this one's disk, which
needs room for the file about six times. It prints each machine's peak use of the disk, the longest
commit of an application that keeps writing, and what the machines have said meanwhile.
"""

import argparse
import json
import os
import random
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from http_cluster import free_addresses, wait_for

TOOL = [sys.executable, "-m", "quorumlite"]
PATIENCE = 1800
# Writes twenty times a second, and prints how long each commit has taken.
APPLICATION = """
import sqlite3, sys, time
connection = sqlite3.connect(sys.argv[1], timeout=600)
while True:
    began = time.perf_counter()
    with connection:
        connection.execute("INSERT INTO visit DEFAULT VALUES")
    print(time.perf_counter() - began, flush=True)
    time.sleep(0.05)
"""


def write_file(path, megabytes):
    """Fills it with text that zlib compresses to about a third. Returns the number of rows."""
    choose = random.Random(0)
    letters = "etaoinshrdlucmfw"
    words = ["".join(choose.choices(letters, k=choose.randint(4, 11))) for _ in range(900)]
    texts = [" ".join(choose.choices(words, k=115)) for _ in range(5000)]
    rows = megabytes * 1000
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("CREATE TABLE visit(id INTEGER PRIMARY KEY)")
        connection.execute("CREATE TABLE post(id INTEGER PRIMARY KEY, body TEXT)")
        posts = ((texts[row % len(texts)],) for row in range(rows))
        connection.executemany("INSERT INTO post(body) VALUES (?)", posts)
    with path.open("rb") as file:
        os.fsync(file.fileno())
        sample = file.read(4 << 20)
    share = len(zlib.compress(sample)) / len(sample)
    print(f"the file has {path.stat().st_size / 1e6:,.0f} MB, and compresses to {share:.0%}")
    return rows


class Machine:
    def __init__(self, stack, folder, **options):
        folder.mkdir(exist_ok=True)
        self.folder, self.file = folder, folder / "app.db"
        self.directory = folder / "app.db.quorumlite"
        self.peak, self.commits = 0, []
        variables = {f"QUORUMLITE_{name.upper()}": value for name, value in options.items()}
        variables["QUORUMLITE_SECRET"] = "only for this benchmark"
        application = [sys.executable, "-c", APPLICATION, self.file]
        self.process = subprocess.Popen(
            [*TOOL, "run", "--database", self.file, "--", *application],
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        stack.callback(self.stop)
        for work in (self.record_commits, self.print_messages, self.watch_disk):
            threading.Thread(target=work, daemon=True).start()

    def record_commits(self):
        for seconds in map(float, self.process.stdout):
            self.commits.append(seconds)
            if seconds > 0.25:
                print(f"  {self.folder.name}: a commit took {seconds:.2f} s", flush=True)

    def print_messages(self):
        for line in self.process.stderr:
            print(f"  {self.folder.name}: {line.rstrip()}", flush=True)

    def watch_disk(self):
        while self.process.poll() is None:
            with suppress(FileNotFoundError):
                used = sum(file.lstat().st_blocks * 512 for file in self.folder.rglob("*"))
                self.peak = max(self.peak, used)
            time.sleep(0.1)

    def status(self):
        command = [*TOOL, "status", "--json", self.directory]
        printed = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        return json.loads(printed or "{}")

    def stop(self):
        self.process.terminate()
        self.process.wait()


def await_failover(machines):
    def is_ready():
        time.sleep(1)
        return all(machine.status().get("failures_tolerated") == 1 for machine in machines)

    wait_for("three working voters", is_ready, seconds=PATIENCE)


def measure(stack, home, megabytes):
    (home / "a").mkdir()
    rows = write_file(home / "a" / "app.db", megabytes)
    size = (home / "a" / "app.db").stat().st_size
    *peers, spare_address = free_addresses(4)
    began = time.monotonic()
    machines = [
        Machine(stack, home / name, listen=address, peers=",".join(peers))
        for name, address in zip("abc", peers, strict=True)
    ]
    wait_for("the first commit", lambda: any(it.commits for it in machines), seconds=PATIENCE)
    print(f"the application runs after {time.monotonic() - began:.0f} s")
    await_failover(machines)

    lost = next(machine for machine in reversed(machines) if not machine.commits)
    node_id = lost.status()["node_id"]
    lost.stop()
    shutil.rmtree(lost.folder)
    others = [machine for machine in machines if machine is not lost]
    subprocess.run([*TOOL, "remove", others[0].directory, node_id], check=True)
    began = time.monotonic()
    new = Machine(stack, home / "d", listen=spare_address, join=",".join(peers))
    await_failover([*others, new])
    print(f"the replacement is a working voter after {time.monotonic() - began:.0f} s")
    longest = max(seconds for it in [*machines, new] for seconds in it.commits)

    for machine in [*others, new]:
        machine.stop()
        with closing(sqlite3.connect(machine.file)) as connection:
            if connection.execute("SELECT count(*) FROM post").fetchone() != (rows,):
                sys.exit(f"{machine.file} lacks rows")
    peaks = ", ".join(f"{it.folder.name} {it.peak / size:.2f}" for it in [*machines, new])
    print(f"the most disk space, in times the file's size: {peaks} (target: 1.6)")
    print(f"the longest commit took {longest:.2f} s (target: 1)")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=3000)
    parser.add_argument("--dir", help="a folder on the disk to measure")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.dir) as home, ExitStack() as stack:
        measure(stack, Path(home).resolve(), options.megabytes)


if __name__ == "__main__":
    main()
