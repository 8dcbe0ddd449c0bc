"""Compares statements and transactions of the native Python API with those of sqlite3.

Run it with `make bench-python`, which installs the package. One node and one plain file have the
same rows. Each round times both sides in turn, and the ratio is the median of the rounds' ratios.
"""

import asyncio
import random
import sqlite3
import sys
import tempfile
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median

import quorumlite
from quorumlite import aio, dbapi2

ROWS = 50_000
INSERTS = 2_000
WRITERS = 64
ROUNDS = 7
# How long the slower side of a round should take, in seconds.
ROUND_TIME = 0.15
SELECT = "SELECT v FROM t WHERE id = ?"
UPDATE = "UPDATE t SET v = ? WHERE id = ?"
INSERT = "INSERT INTO many VALUES (?, ?, ?)"
VALUES = [(i, f"name {i}", i / 7) for i in range(INSERTS)]

# Repeats what is measured once for each ID of a row.
type Work = Callable[[list[int]], object]


def timed(work: Work, ids: list[int]) -> float:
    started = time.perf_counter()
    work(ids)
    return (time.perf_counter() - started) / len(ids)


def some_ids(count: int) -> list[int]:
    return random.choices(range(1, ROWS + 1), k=count)


def compare(what: str, theirs: Work, ours: Work, least: int = 1) -> None:
    # This also warms both sides up.
    count = least
    while (slower := max(timed(work, some_ids(count)) for work in (theirs, ours))) * count < 0.02:
        count *= 4
    count = max(least, int(ROUND_TIME / slower))
    pairs = [(timed(theirs, some_ids(count)), timed(ours, some_ids(count))) for _ in range(ROUNDS)]
    before, after = (median(side) * 1e6 for side in zip(*pairs, strict=True))
    ratios = sorted(b / a for a, b in pairs)
    spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
    print(f"{what}: {after:,.1f} µs for {before:,.1f}: {median(ratios):.2f} ({spread})", flush=True)


class Driver:
    """The work on a connection of sqlite3."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self.db = connection
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB)")
        connection.execute("CREATE TABLE many(a, b, c)")
        with connection:
            rows = ([random.randbytes(200)] for _ in range(ROWS))
            connection.executemany("INSERT INTO t(v) VALUES (?)", rows)

    def inserts(self, ids: list[int]) -> None:
        db = self.db
        for _ in ids:
            with db:
                for values in VALUES:
                    db.execute(INSERT, values)

    def three_queries(self, ids: list[int]) -> None:
        db = self.db
        for i in ids:
            db.execute("BEGIN")
            for _ in range(3):
                db.execute(SELECT, (i,)).fetchall()[0]
            db.commit()

    def point_read(self, ids: list[int]) -> None:
        db = self.db
        for i in ids:
            db.execute(SELECT, (i,)).fetchall()[0]

    def write(self, ids: list[int]) -> None:
        db = self.db
        for i in ids:
            db.execute(UPDATE, (random.randbytes(200), i))
            db.commit()


class Synchronous:
    def __init__(self, node: quorumlite.Node, threads: ThreadPoolExecutor) -> None:
        self.node = node
        self.threads = threads

    def inserts(self, ids: list[int]) -> None:
        for _ in ids:
            with self.node.transaction() as tx:
                for values in VALUES:
                    tx.execute(INSERT, values)

    def three_queries(self, ids: list[int]) -> None:
        node = self.node
        for i in ids:
            with node.transaction(read_only=True) as tx:
                for _ in range(3):
                    tx.query(SELECT, (i,))[0]

    def point_read(self, ids: list[int]) -> None:
        node = self.node
        for i in ids:
            node.query(SELECT, (i,))[0]

    def write(self, ids: list[int]) -> None:
        for i in ids:
            self.node.execute(UPDATE, (random.randbytes(200), i))

    def writers(self, ids: list[int]) -> None:
        list(self.threads.map(self.write, [ids[n::WRITERS] for n in range(WRITERS)]))


class Asynchronous:
    def __init__(self, node: aio.AsyncNode) -> None:
        self.node = node

    async def inserts(self, ids: list[int]) -> None:
        for _ in ids:
            async with self.node.transaction() as tx:
                for values in VALUES:
                    await tx.execute(INSERT, values)

    async def three_queries(self, ids: list[int]) -> None:
        node = self.node
        for i in ids:
            async with node.transaction(read_only=True) as tx:
                for _ in range(3):
                    (await tx.query(SELECT, (i,)))[0]

    async def point_read(self, ids: list[int]) -> None:
        node = self.node
        for i in ids:
            (await node.query(SELECT, (i,)))[0]

    async def write(self, ids: list[int]) -> None:
        for i in ids:
            await self.node.execute(UPDATE, (random.randbytes(200), i))

    async def writers(self, ids: list[int]) -> None:
        await asyncio.gather(*(self.write(ids[n::WRITERS]) for n in range(WRITERS)))


def table(plain: Driver, through_us: Driver, work: Callable[[str], Work]) -> None:
    compare(f"{INSERTS:,} inserts in one transaction", plain.inserts, work("inserts"))
    compare("a read-only transaction of three queries", plain.three_queries, work("three_queries"))
    compare("a point read", plain.point_read, work("point_read"))
    compare("a single write, beside a dbapi2 commit", through_us.write, work("write"))
    what = f"a write of {WRITERS} concurrent writers, beside a lone dbapi2 commit"
    compare(what, through_us.write, work("writers"), least=4 * WRITERS)


def main() -> None:
    print(f"Python {sys.version.split()[0]}; ours, for theirs: the ratio (its range)")
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(sqlite3.connect(Path(folder, "plain.db"))) as file,
        quorumlite.open(Path(folder, "node")) as node,
        closing(dbapi2.connect(node)) as connection,
        ThreadPoolExecutor(WRITERS) as threads,
        asyncio.Runner() as runner,
    ):
        plain, through_us = Driver(file), Driver(connection)
        compare("a dbapi2 commit", plain.write, through_us.write)
        print("Synchronous")
        synchronous = Synchronous(node, threads)
        table(plain, through_us, lambda name: getattr(synchronous, name))

        async def opened() -> aio.AsyncNode:
            return await aio.open(Path(folder, "node"))

        def in_loop(work: Callable[[list[int]], Coroutine[None, None, None]]) -> Work:
            return lambda ids: runner.run(work(ids))

        print("asyncio")
        asynchronous = Asynchronous(runner.run(opened()))
        table(plain, through_us, lambda name: in_loop(getattr(asynchronous, name)))
        runner.run(asynchronous.node.close())


if __name__ == "__main__":
    main()
