"""Compares the speed of two builds of the Python package.

    python3 tests/benchmarks/compare_builds.py OLD_PYTHON NEW_PYTHON [LAUNCHES]

Each interpreter has one build installed. Short rounds alternate between the two, so that a change
in the machine's speed affects both. Prints the median ratio of new to old time, with its quartiles.
A workload fails if it is more than 10 % slower.
"""

import random
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from statistics import quantiles

ROWS = 20_000
# 40 MB, twenty times the page cache of a read connection.
LARGE_ROWS = 200_000
PAIRS = 10
SELECT = "SELECT v FROM t WHERE id = ?"
UPDATE = "UPDATE t SET v = ? WHERE id = ?"


def ids(count):
    return random.choices(range(ROWS), k=count)


def read(node, count=10_000, **options):
    for i in ids(count):
        node.query(SELECT, (i,), **options)


def read_uncached(node):
    for i in random.choices(range(LARGE_ROWS), k=10_000):
        node.query("SELECT v FROM large WHERE id = ?", (i,))


def write(node, count=100):
    for i in ids(count):
        node.execute(UPDATE, (random.randbytes(200), i))


def write_concurrently(node):
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda _: write(node, 30), range(16)))


def write_batch(node):
    node.execute_batch([(UPDATE, (random.randbytes(200), i)) for i in ids(3000)])


def transact(node):
    for i in ids(50):
        with node.transaction() as tx:
            tx.execute(UPDATE, (tx.query(SELECT, (i,))[0][0][::-1], i))


WORKLOADS = {
    "single: point reads": read,
    "single: uncached point reads": read_uncached,
    "single: scan": lambda node: list(node.query("SELECT * FROM t")),
    "single: writes": write,
    "single: writes, 16 threads": write_concurrently,
    "single: batch": write_batch,
    "single: transactions": transact,
    "follower: linearizable reads": lambda node: read(node, 300, consistency="linearizable"),
    "follower: writes": lambda node: write(node, 50),
    "follower: writes, 16 threads": write_concurrently,
}


def serve():
    """Runs the workload that each line of input names, and prints its time in seconds."""
    import quorumlite

    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        nodes, join = {"single": stack.enter_context(quorumlite.open(f"{folder}/single"))}, []
        for name in ("leader", "other", "follower"):
            options = {"node_id": name, "listen": "127.0.0.1:0", "secret": "compare two builds"}
            node = quorumlite.open(f"{folder}/{name}", join=join, **options)
            nodes[name] = stack.enter_context(node)
            join = [member.address for member in node.members()]
        for node in (nodes["single"], nodes["follower"]):
            node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB)")
            insert = "INSERT INTO t VALUES (?, randomblob(200))"
            node.execute_batch([(insert, (i,)) for i in range(ROWS)])
        nodes["single"].execute("CREATE TABLE large(id INTEGER PRIMARY KEY, v BLOB)")
        for first in range(0, LARGE_ROWS, ROWS):
            nodes["single"].execute("INSERT INTO large SELECT id + ?, v FROM t", (first,))
        for line in sys.stdin:
            started = time.perf_counter()
            WORKLOADS[line.strip()](nodes[line.split(":")[0]])
            print(time.perf_counter() - started, flush=True)


def measure(old_python, new_python):
    """Yields a workload's name and its ratio for each pair of rounds, from two new processes."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with (
        subprocess.Popen([old_python, __file__, "--serve"], **pipes) as old,
        subprocess.Popen([new_python, __file__, "--serve"], **pipes) as new,
    ):
        for name in WORKLOADS:
            for _ in range(PAIRS):
                seconds = {}
                for build in random.sample([old, new], 2):
                    print(name, file=build.stdin, flush=True)
                    seconds[build] = float(build.stdout.readline())
                yield name, seconds[new] / seconds[old]


def compare(old_python, new_python, launches=8):
    # Two processes of one build can differ by 5 % for their whole lives, so launch several.
    ratios = {name: [] for name in WORKLOADS}
    for _ in range(int(launches)):
        for name, ratio in measure(old_python, new_python):
            ratios[name].append(ratio)
    for name, measured in ratios.items():
        low, median, high = quantiles(measured)
        verdict = "pass" if median <= 1.1 else "FAIL"
        print(f"{name:30}{median:6.3f}  ({low:.2f} to {high:.2f})  {verdict}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--serve"]:
            serve()
        case [_, _] | [_, _, _] as arguments:
            compare(*arguments)
        case _:
            sys.exit(__doc__)
