"""Measures `quorumlite run --files` on three nodes, beside three that run without it.

Both clusters run at once and take turns. The nodes share this machine's cores and its disk.
"""

import argparse
import contextlib
import json
import os
import select
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

APPLICATION = """
import itertools, os, sqlite3, sys, time
db = sqlite3.connect("data/app.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS t(content)")
names = (f"data/{os.getpid()}-{number}" for number in itertools.count())

def timed(work, *arguments):
    start = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - start

def commit(content=None):
    db.execute("INSERT INTO t VALUES (?)", (content,))

def upload(content, parts=1):
    with open(next(names), "wb") as file:
        for _ in range(parts):
            file.write(content)
    commit()

def fill(count):
    for number in range(count):
        os.makedirs(f"data/many/{number // 100}", exist_ok=True)
        with open(f"data/many/{number // 100}/{number}", "wb") as file:
            file.write(os.urandom(200))
    commit()

print(flush=True)
for line in sys.stdin:
    print(eval(line) or 0, flush=True)
"""
TIMEOUT = 600


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


class Machine:
    def __init__(self, folder, command, variables):
        (folder / "data").mkdir(parents=True)
        self.folder, self.command, self.variables = folder, command, variables
        self.process = None

    def start(self):
        with open(self.folder / "log", "a") as log:
            self.process = subprocess.Popen(
                self.command,
                cwd=self.folder,
                env=os.environ | self.variables,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            )

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def peak_mebibytes(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) / 1024

    def count_bytes(self):
        files = (self.folder / "data").glob("[0-9]*-*")
        return sum(path.stat().st_size for path in files)


class Cluster:
    def __init__(self, stack, folder, tool, *flags):
        addresses = [free_address() for _ in range(3)]
        command = [tool, "run", "--database", "data/app.db", *flags]
        command += ["--", sys.executable, "-c", APPLICATION]
        self.machines = []
        for number, address in enumerate(addresses):
            variables = {"QUORUMLITE_LISTEN": address, "QUORUMLITE_PEERS": ",".join(addresses)}
            machine = Machine(folder / f"n{number}", command, variables)
            machine.start()
            stack.callback(machine.kill)
            self.machines.append(machine)
        self.await_instance(self.machines)
        # Leadership moves to the active machine.
        time.sleep(3)

    def await_instance(self, machines):
        by_pipe = {machine.process.stdout: machine for machine in machines}
        [pipe, *_], _, _ = select.select(list(by_pipe), [], [], TIMEOUT)
        assert pipe.readline() == "\n", (by_pipe[pipe].folder / "log").read_text()
        self.active = by_pipe[pipe]

    def run(self, code):
        print(code, file=self.active.process.stdin, flush=True)
        return json.loads(self.active.process.stdout.readline())

    def take_over(self):
        """Returns the seconds from the kill until the next instance has opened its database."""
        killed = self.active
        start = time.perf_counter()
        killed.kill()
        self.await_instance([machine for machine in self.machines if machine is not killed])
        seconds = time.perf_counter() - start
        killed.start()
        return seconds


def in_turns(rounds, first, second, pause=0):
    """The median of each function's results."""
    results = {first: [], second: []}
    for number in range(rounds):
        for measure in (first, second) if number % 2 else (second, first):
            time.sleep(pause)
            results[measure].append(measure())
    return statistics.median(results[first]), statistics.median(results[second])


def until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the standbys have not got the files"
        time.sleep(0.5)


def report(name, measured, baseline, figure, target):
    print(f"{name:44}{measured:>12}{baseline:>12}{figure:>10}   target {target}", flush=True)


def commits(stack, folder, tool):
    plain = Cluster(stack, folder / "plain", tool)
    files = Cluster(stack, folder / "files", tool, "--files", "data")
    code = "timed(lambda: [commit() for _ in range(20)]) / 20"
    ours, theirs = in_turns(200, lambda: files.run(code), lambda: plain.run(code))
    times = f"{ours * 1e3:.3f} ms", f"{theirs * 1e3:.3f} ms"
    report("A commit with no changed file", *times, f"{ours / theirs:.2f}", "1.05")

    for size, name, target in (5_000_000, "5 MB", "1.5"), (10_000, "10 kB", "none"):
        upload = f"timed(upload, os.urandom({size}))"
        blob = f"timed(commit, os.urandom({size}))"
        ours, theirs = in_turns(30, lambda: files.run(upload), lambda: plain.run(blob), 0.3)  # noqa: B023
        times = f"{ours * 1e3:.1f} ms", f"{theirs * 1e3:.1f} ms"
        report(f"An upload of {name}, against a blob", *times, f"{ours / theirs:.2f}", target)


def takeover(stack, folder, tool):
    empty = Cluster(stack, folder / "empty", tool, "--files", "data")
    full = Cluster(stack, folder / "full", tool, "--files", "data")
    full.run("fill(100_000)")
    until(lambda: all((m.folder / "data/many/999/99999").exists() for m in full.machines))
    ours, theirs = in_turns(5, full.take_over, empty.take_over, 5)
    times = f"{ours:.2f} s", f"{theirs:.2f} s"
    report("A takeover with 100,000 files, against none", *times, f"{ours - theirs:+.2f} s", "+2 s")
    print(f"  The active node has {full.active.peak_mebibytes():.0f} MiB at most.")


def memory(stack, folder, tool):
    cluster = Cluster(stack, folder / "large", tool, "--files", "data")
    before = max(machine.peak_mebibytes() for machine in cluster.machines)
    seconds = cluster.run("timed(upload, os.urandom(1_000_000), 1000)")
    until(lambda: all(machine.count_bytes() == 10**9 for machine in cluster.machines))
    peak = max(machine.peak_mebibytes() for machine in cluster.machines)
    sizes = f"{peak:.0f} MiB", f"{before:.0f} MiB"
    report("The largest node with a 1 GB file, and before", *sizes, f"{peak:.0f} MiB", "128 MiB")
    print(f"  Writing it and the commit after it took {seconds:.1f} s.")


def main():
    parts = {part.__name__: part for part in (commits, takeover, memory)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tool", type=Path, help="`quorumlite`, with the extension beside it")
    parser.add_argument("--dir", type=Path, help="a folder on the disk to measure")
    parser.add_argument("--only", nargs="*", choices=parts, default=parts)
    options = parser.parse_args()
    print(f"{'':44}{'--files':>12}{'baseline':>12}")
    for name in options.only:
        with contextlib.ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))
            parts[name](stack, Path(folder), options.tool.resolve())


if __name__ == "__main__":
    main()
