"""Compares this build with the last one that replicated statements (`make bench-engines`).

Each node is a process of its own. The builds take turns in short rounds, so that a change in the
machine's speed affects both. A ratio is the median of the rounds, and the exit status is 1 if one
misses its target.

Callers are asyncio tasks on the leader, which insert rows of 200 bytes. "busy" is the share of the
time for which their thread ran. Near 100 %, Python is the limit: raise --processes.
"""

import argparse
import asyncio
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import orm

CALLERS, WATCHES, READ_ROWS = 64, 1000, 20_000
INSERT, VALUE = "INSERT INTO t(v) VALUES (?)", ("x" * 200,)
SCHEMA = f"""
    CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT);
    CREATE TABLE other(id INTEGER PRIMARY KEY, v TEXT);
    WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT {READ_ROWS})
    INSERT INTO other SELECT i, '{VALUE[0]}' FROM n;
"""
SELECT = "SELECT v FROM other WHERE id = ?"


class Worker:
    """The calls that a process serves."""

    async def open(self, path, options):
        import quorumlite

        self.node = quorumlite.open(path, timeout=60, **options)
        self.aio = await quorumlite.aio.open(path, timeout=60, **options)
        self.tasks, self.changes = [], 0
        return self.node.status().address

    async def create(self):
        self.node.execute_script(SCHEMA)

    async def is_leader(self):
        return self.node.wait_for_leader() == self.node.status().node_id

    async def write(self, callers, seconds):
        """Returns the number of writes, and the CPU seconds of this thread."""

        async def caller():
            count, execute = 0, self.aio.execute
            while time.monotonic() < end:
                await execute(INSERT, VALUE)
                count += 1
            return count

        end, cpu = time.monotonic() + seconds, time.thread_time()
        counts = await asyncio.gather(*(caller() for _ in range(callers)))
        return sum(counts), time.thread_time() - cpu

    async def write_alone(self, seconds):
        return rate(lambda: self.node.execute(INSERT, VALUE), seconds, 10)

    async def read(self, seconds):
        query = self.node.query
        return rate(lambda: query(SELECT, (int(random.random() * READ_ROWS),))[0], seconds, 1000)

    async def catch_up(self):
        """Returns the number of rows, and the CPU seconds of this process with all of them."""
        rows = self.node.query("SELECT coalesce(max(id), 0) FROM t", consistency="linearizable")
        return rows[0][0], time.process_time()

    async def consume(self):
        async def consumer():
            due = 0
            async for commit in feed:
                self.changes += len(commit.changes)
                if time.monotonic() > due:
                    await feed.ack(commit.position)
                    due = time.monotonic() + 0.1

        await self.aio.create_feed("all", tables=["t"])
        feed = await self.aio.feed("all")
        self.tasks.append(asyncio.create_task(consumer()))

    async def wait_for_changes(self, count):
        deadline = time.monotonic() + 120
        while self.changes != count:
            if self.changes > count or time.monotonic() > deadline or self.tasks[0].done():
                raise RuntimeError(f"the feed has delivered {self.changes} of {count} changes")
            await asyncio.sleep(0.002)

    async def watch(self):
        """Starts live queries on a table that is not written, and keeps waiting for each."""
        for key in range(WATCHES):
            watch = await self.aio.watch(SELECT, (key,))
            await watch.next()
            self.tasks.append(asyncio.create_task(watch.next()))

    async def count_waiting(self):
        return sum(not task.done() for task in self.tasks)

    # Django refuses to run within an event loop.
    def prepare_orm(self, library, path, is_replicated):
        orm.prepare(library, path, is_replicated, None)

    def transact(self, calls):
        return orm.measure("transaction", calls)


def rate(call, seconds, step):
    count, start = 0, time.perf_counter()
    while (elapsed := time.perf_counter() - start) < seconds:
        for _ in range(step):
            call()
        count += step
    return count / elapsed


def serve():
    worker, loop = Worker(), asyncio.new_event_loop()
    # The background tasks must also run between calls.
    while line := loop.run_until_complete(loop.run_in_executor(None, sys.stdin.readline)):
        name, *arguments = json.loads(line)
        result = getattr(worker, name)(*arguments)
        result = loop.run_until_complete(result) if asyncio.iscoroutine(result) else result
        print(json.dumps(result), flush=True)


class Process:
    """A `Worker` with the package in the folder `build`, or else with this interpreter's."""

    def __init__(self, stack, build):
        env = os.environ | ({"PYTHONPATH": str(build)} if build else {})
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.child = subprocess.Popen([sys.executable, __file__, "--serve"], env=env, **pipes)
        stack.enter_context(self.child)
        stack.callback(self.child.kill)

    def start(self, *call):
        print(json.dumps(call), file=self.child.stdin, flush=True)

    def result(self):
        return json.loads(self.child.stdout.readline() or sys.exit("a process has failed"))

    def __call__(self, *call):
        self.start(*call)
        return self.result()


class Cluster:
    def __init__(self, stack, build, options, nodes=1):
        self.stack, self.build, self.options = stack, build, options
        folder = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))
        members, join = {}, []
        for number in range(nodes):
            network = {"listen": "127.0.0.1:0", "join": join[:1], "secret": "only for benchmarks"}
            process, place = (
                Process(stack, build),
                (f"{folder}/{number}", network if nodes > 1 else {}),
            )
            join.append(process("open", *place))
            members[process] = place
        *self.followers, self.leader = sorted(members, key=lambda it: it("is_leader"))
        self.place, self.consumer, self.rows = members[self.leader], None, 0
        self.leader("create")
        self.writers = [self.leader, *(self.client() for _ in range(options.processes - 1))]

    def client(self):
        process = Process(self.stack, self.build)
        process("open", *self.place)
        return process

    def write(self):
        """Returns the writes per second, a follower's µs for each, and the callers' busy share."""
        before, start = [it("catch_up")[1] for it in self.followers], time.monotonic()
        for number, writer in enumerate(self.writers):
            callers = len(range(number, CALLERS, len(self.writers)))
            writer.start("write", callers, self.options.seconds)
        counts, busy = zip(*(writer.result() for writer in self.writers), strict=True)
        self.rows += sum(counts)
        if self.consumer:
            self.consumer("wait_for_changes", self.rows)
        seconds = time.monotonic() - start
        rows, after = zip(*(it("catch_up") for it in [*self.followers, self.leader]), strict=True)
        if set(rows) != {self.rows}:
            sys.exit(f"the nodes have {rows} rows after {self.rows} writes")
        cpu = (sum(after[:-1]) - sum(before)) / max(len(before), 1)
        return sum(counts) / seconds, cpu / sum(counts) * 1e6, max(busy) / seconds


def alternate(options, measure, subjects):
    """Returns the results of each subject. The first round only fills the caches."""
    results = {subject: [] for subject in subjects}
    for number in range(options.rounds + 1):
        for subject in subjects[:: (-1) ** number]:
            results[subject].append(measure(subject))
    return [values[1:] for values in results.values()]


def ratio(values, bases):
    return median(value / base for value, base in zip(values, bases, strict=True))


def row(name, unit, new, old, target, note="", at_most=False):
    figures = (f"{median(it):,.{int(median(it) < 1000)}f} {unit}" for it in (new, old))
    return name, *figures, ratio(new, old), at_most, target, note


def concurrent(stack, options, nodes, name, target):
    clusters = [Cluster(stack, build, options, nodes) for build in options.builds]
    results = alternate(options, Cluster.write, clusters)
    rates, cpu, busy = zip(*(zip(*rounds, strict=True) for rounds in results), strict=True)
    yield row(name, "/s", *rates, target, "busy: {:.0%}, {:.0%}".format(*map(median, busy)))
    if nodes > 1:
        yield row("a follower's CPU for each write", "µs", *cpu, 0.6, at_most=True)


def one_node(stack, options):
    return concurrent(stack, options, 1, "single writes, 64 callers, one node", 0.8)


def three_nodes(stack, options):
    return concurrent(stack, options, 3, "single writes, 64 callers, three nodes", 1.0)


def alone(stack, options, call, name):
    nodes = [Cluster(stack, build, options).leader for build in options.builds]
    yield row(name, "/s", *alternate(options, lambda it: it(call, options.seconds), nodes), 0.8)


def write(stack, options):
    return alone(stack, options, "write_alone", "one caller's write")


def read(stack, options):
    return alone(stack, options, "read", "native point read")


def against(name, pairs, target, at_most=False):
    """A row in which each build has its own base."""
    new, old = (ratio(*pair) for pair in pairs)
    note = "{:,.0f} against {:,.0f}".format(*map(median, pairs[0]))
    return name, f"{new:.2f} x", f"{old:.2f} x", new, at_most, target, note


def orms(stack, options):
    folder = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))
    calls = max(int(200 * options.seconds), 10)
    for library in ("sqlalchemy", "django", "peewee"):
        processes = [Process(stack, build) for build in (*options.builds, None)]
        for number, process in enumerate(processes):
            process("prepare_orm", library, f"{folder}/{library}{number}", number < 2)
        results = alternate(options, lambda it: it("transact", calls), processes)
        times, values = zip(*(zip(*rounds, strict=True) for rounds in results), strict=True)
        if not values[0] == values[1] == values[2]:
            sys.exit(f"the results of {library} differ from those on sqlite3")
        pairs = [(it, times[2]) for it in times[:2]]
        yield against(f"{library} transaction, CPU µs x sqlite3", pairs, 1.5, at_most=True)


def changes(stack, options):
    clusters = [Cluster(stack, build, options) for _ in range(3) for build in options.builds]
    for cluster in clusters[2:4]:
        cluster.consumer = cluster.client()
        cluster.consumer("consume")
    for cluster in clusters[4:]:
        cluster.leader("watch")
    rates = alternate(options, lambda it: it.write()[0], clusters)
    if any(cluster.leader("count_waiting") != WATCHES for cluster in clusters[4:]):
        sys.exit("a live query has ended")
    for name, first, target in ("one feed, consumed", 2, 0.6), ("1,000 live queries", 4, 0.9):
        pairs = [(rates[first + build], rates[build]) for build in (0, 1)]
        yield against(f"{name}, x the rate without", pairs, target)


def installed(text):
    if not Path(text, "quorumlite").is_dir():
        raise argparse.ArgumentTypeError(f"use `pip install --target {text} WHEEL` first")
    return Path(text).resolve()


def main():
    rows = (one_node, three_nodes, write, read, orms, changes)
    rows = {it.__name__.replace("_", "-"): it for it in rows}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--old", type=installed, required=True, help="the folder that has the old package")
    add("--new", type=installed, help="that of the new one; by default this interpreter's")
    add("--rows", nargs="+", choices=rows, default=list(rows))
    add("--rounds", type=int, default=7, help="of each build, for each row (7)")
    add("--seconds", type=float, default=1, help="of each round (1)")
    add("--processes", type=int, default=1, help="among which the 64 callers are divided (1)")
    add("--dir", help="a directory on the disk to measure")
    options, failed = parser.parse_args(), False
    options.builds = options.new, options.old
    print(f"{'':48}{'new':>13}{'old':>13}{'ratio':>7}  target")
    for name in options.rows:
        with ExitStack() as stack:
            for title, new, old, value, at_most, target, note in rows[name](stack, options):
                passed = value <= target if at_most else value >= target
                failed |= not passed
                figures = f"{new:>13}{old:>13}{value:7.2f}  {'<=' if at_most else '>='} {target}"
                print(f"{'PASS' if passed else 'FAIL'}  {title:42}{figures}  {note}", flush=True)
    sys.exit(int(failed))


if __name__ == "__main__":
    serve() if sys.argv[1:] == ["--serve"] else main()
