"""Measures a write beside the idle live queries of other tenants (`make bench-live-queries`).

The figure is the CPU time of all processes for each write, as a multiple of that without the live
queries. It is printed with PASS or FAIL. The exit status is 1 if any figure fails.
"""

import argparse
import asyncio
import multiprocessing
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import quorumlite
from quorumlite import aio

TARGET = 1.2
ROUNDS = 3
SCHEMA = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"
# Closed live queries and the opening of new ones cause some work in the background.
SETTLING_SECONDS = 1


def create_tenants(folder, count):
    with quorumlite.open(folder) as node:
        node.execute_batch([SCHEMA, "INSERT INTO t VALUES (1, 0)"])
        for number in range(count):
            node.create_database(f"tenant-{number}").execute(SCHEMA)


def own_node(folder, pipe):
    """Own the node, and answer each true message with this process's CPU time."""
    with quorumlite.open(folder):
        while pipe.recv():
            pipe.send(time.process_time())


@contextmanager
def other_owner(folder):
    """Start a process that owns the node. Yield a function that returns its CPU time."""
    context = multiprocessing.get_context("spawn")
    near, far = context.Pipe()
    owner = context.Process(target=own_node, args=(folder, far))
    owner.start()

    def cpu_seconds():
        near.send(True)
        return near.recv()

    try:
        cpu_seconds()
        yield cpu_seconds
    finally:
        near.send(False)
        owner.join()


async def cpu_per_write(node, writes, other_cpu):
    await asyncio.sleep(SETTLING_SECONDS)
    start = time.process_time() + other_cpu()
    for _ in range(writes):
        await node.execute("UPDATE t SET v = v + 1")
    return (time.process_time() + other_cpu() - start) / writes


async def measure(folder, arguments, other_cpu):
    """Return the median ratio. The rounds alternate, so that the machine's drift affects both."""
    ratios = []
    async with aio.open(folder) as node:
        tenants = [await node.database(f"tenant-{n}") for n in range(arguments.tenants)]
        for _ in range(ROUNDS):
            alone = await cpu_per_write(node, arguments.writes, other_cpu)
            watches = [await tenant.watch("SELECT count(*) FROM t") for tenant in tenants]
            for watch in watches:
                await watch.next()
            waiting = [asyncio.ensure_future(watch.next()) for watch in watches]
            ratios.append(await cpu_per_write(node, arguments.writes, other_cpu) / alone)
            for watch in watches:
                watch.close()
            await asyncio.gather(*waiting)
    return median(ratios)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", type=Path, help="where the databases are made")
    parser.add_argument("--tenants", type=int, default=1000, help="each has one live query")
    parser.add_argument("--writes", type=int, default=2000, help="in each measurement")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=arguments.dir) as root:
        folder = Path(root, "node")
        create_tenants(folder, arguments.tenants)
        ratios = {"owner": asyncio.run(measure(folder, arguments, lambda: 0))}
        with other_owner(folder) as owner_cpu:
            ratios["client"] = asyncio.run(measure(folder, arguments, owner_cpu))
    for process, ratio in ratios.items():
        verdict = "PASS" if ratio <= TARGET else "FAIL"
        print(f"{verdict} in the {process}'s process: {ratio:.2f} (target: at most {TARGET})")
    sys.exit(max(ratios.values()) > TARGET)


if __name__ == "__main__":
    main()
