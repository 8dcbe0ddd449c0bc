"""Measures writers on several nodes, and nodes with many databases. See network.py."""

import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import throughput
from clients import Client, Quorumlite, start_nodes
from quorumlite import dbapi2
from workloads import Parent

THREADS, ACTIVE = 6, 100
FILL = "CREATE TABLE filler AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n "
FILL += "WHERE i < ?) SELECT randomblob(1000) AS b FROM n"


class Tenant:
    """One database of a node, in the form that `throughput` expects."""

    mark, key, error = Quorumlite.mark, Quorumlite.key, Quorumlite.error

    def __init__(self, database, name):
        self.handle = database.node.database(name)

    def connect(self):
        return dbapi2.connect(self.handle)


def in_threads(count, work, items):
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, items))


def create(database, names, kilobytes=0):
    def create_one(name):
        handle = database.node.create_database(name)
        if kilobytes:
            handle.execute(FILL, [kilobytes], timeout=600)
        else:
            throughput.create(Tenant(database, name), Parent)

    in_threads(16, create_one, names)


def write_to_each(database, names, start, end):
    """Run one thread for each database, and return the number of commits before `end`."""

    def write(name):
        tenant = Tenant(database, name)
        commits, timely, errors = throughput.run_threads(tenant, Parent, 1, start, end)
        assert not errors, errors
        return commits, timely

    return sum(timely for _, timely in in_threads(len(names), write, names))


def rate_with_own_databases(nodes, names, seconds):
    start = time.monotonic() + 2
    for i, node in enumerate(nodes):
        node.start(write_to_each, names[i :: len(nodes)], start, start + seconds)
    return sum(node.result() for node in nodes) / seconds


def cluster(stack, options, delay=0):
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
    return start_nodes(stack, folder, 3, delay), folder


def report_writers(options):
    """The parent with three children, from 18 threads."""
    seconds, names = 2 * options.seconds, [f"users/{i}" for i in range(3 * THREADS)]
    for delay_ms in filter(None, options.delays):
        rates = []
        for writers, threads in (3, THREADS), (1, 3 * THREADS):
            with ExitStack() as stack:
                nodes, _ = cluster(stack, options, delay_ms / 1000)
                each, errors = throughput.measure(nodes, writers, threads, Parent, seconds)
                rates.append(each)
                assert not errors, errors
        with ExitStack() as stack:
            nodes, _ = cluster(stack, options, delay_ms / 1000)
            nodes[-1].call(create, names)
            own = rate_with_own_databases(nodes, names, seconds)
        shares, (alone,) = " + ".join(f"{rate:.0f}" for rate in rates[0]), rates[1]
        print(
            f"Commits a second, {delay_ms:g} ms apart\n"
            f"  one database, three nodes      {sum(rates[0]):6.0f} ({shares})\n"
            f"  one database, one follower     {alone:6.0f}\n"
            f"  a database for each thread     {own:6.0f}, {own / alone:.2f} x one follower",
            flush=True,
        )


def read_all(database):
    """Return when this node has every commit."""
    database.node.query("SELECT 1", consistency="linearizable", timeout=600)


def joining_options(database):
    address, secret = database.node.status().address, database.options["secret"]
    return {"listen": "127.0.0.1:0", "join": [address], "secret": secret, "timeout": 600}


def time_to_join(stack, nodes, folder):
    time.sleep(10)  # Until the members have closed their idle files.
    start = time.monotonic()
    Client(stack, Quorumlite, folder / "new", nodes[-1].call(joining_options)).call(read_all)
    return time.monotonic() - start


def report_databases(options):
    active = [f"active/{i}" for i in range(ACTIVE)]
    idle = [f"idle/{i}" for i in range(options.databases - ACTIVE)]

    def rate():
        time.sleep(10)
        rounds = range(options.rounds)
        return statistics.median(
            rate_with_own_databases(nodes, active, options.seconds) for _ in rounds
        )

    with ExitStack() as stack:
        nodes, folder = cluster(stack, options, 0.002)
        nodes[-1].call(create, active)
        few, start = rate(), time.monotonic()
        nodes[-1].call(create, idle, options.kilobytes)
        print(f"Created {len(idle)} databases in {time.monotonic() - start:.0f} s", flush=True)
        many = rate()
        print(
            f"{ACTIVE} active: {many:.0f} commits a second, {many / few:.2f} x without the others",
            flush=True,
        )
        joined = time_to_join(stack, nodes, folder)
        print(f"A new node catches up in {joined:.1f} s", flush=True)
    with ExitStack() as stack:
        nodes, folder = cluster(stack, options, 0.002)
        nodes[-1].call(create, ["large"], options.kilobytes * options.databases)
        alone = time_to_join(stack, nodes, folder)
    print(f"That is {joined / alone:.1f} x the time for one database of the same total size")
