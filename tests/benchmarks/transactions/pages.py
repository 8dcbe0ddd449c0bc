"""What a web application does for one request. These functions run in a client process."""

import asyncio
import statistics
import threading
import time
from contextlib import closing
from random import Random

from quorumlite import aio

ROWS = 100_000
PAGE_READS = 30
WRITE = "INSERT INTO visit(item) VALUES (1)"

# The background threads of this process, and the event that stops them.
threads, stopping = [], threading.Event()


def create(database):
    with closing(database.connect()) as connection, connection:
        cursor = connection.cursor()
        cursor.execute(f"CREATE TABLE item(id {database.key}, views BIGINT, title TEXT)")
        cursor.execute(
            f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS}) "
            "INSERT INTO item SELECT i, 0, 'the title of item ' || i FROM n"
        )
        cursor.execute(f"CREATE TABLE visit(id {database.key}, item BIGINT)")


def read(database, cursor, random, count):
    sql = f"SELECT views, title FROM item WHERE id = {database.mark}"
    for _ in range(count):
        cursor.execute(sql, (random.randint(1, ROWS),))
        if cursor.fetchone() is None:
            raise AssertionError("a row is missing")


def page(database, connection, random):
    read(database, connection.cursor(), random, PAGE_READS)


def form(database, connection, random):
    """Three reads, and then a transaction with two writes."""
    cursor, item = connection.cursor(), (random.randint(1, ROWS),)
    read(database, cursor, random, 3)
    cursor.execute(f"UPDATE item SET views = views + 1 WHERE id = {database.mark}", item)
    cursor.execute(f"INSERT INTO visit(item) VALUES ({database.mark})", item)
    connection.commit()


def median_time(database, request, seconds, pause=0):
    """Repeat `request` with a `pause` in between, and return its median time in seconds."""
    times, random, end = [], Random(1), time.monotonic() + seconds
    with closing(database.connect()) as connection:
        while time.monotonic() < end or len(times) < 5:
            start = time.perf_counter()
            request(database, connection, random)
            times.append(time.perf_counter() - start)
            time.sleep(pause)
    return statistics.median(times)


def keep_doing(database, request, interval, count=1):
    """Start `count` threads that each begin `request` every `interval` seconds, until `stop`."""

    def repeat():
        random, due = Random(), time.monotonic()
        with closing(database.connect()) as connection:
            while not stopping.wait(due - time.monotonic()):
                due += interval
                request(database, connection, random)

    for _ in range(count):
        threads.append(threading.Thread(target=repeat, daemon=True))
        threads[-1].start()


def write(database, connection, random):
    connection.cursor().execute(WRITE)
    connection.commit()


def stop(database):
    stopping.set()
    while threads:
        threads.pop().join()
    stopping.clear()


def write_rate(database, callers, seconds):
    """Single writes a second, from asyncio tasks."""

    async def count(node, end):
        writes = 0
        while time.monotonic() < end:
            await node.execute(WRITE)
            writes += 1
        return writes

    async def measure():
        async with await aio.open(database.path, **database.options) as node:
            end = time.monotonic() + seconds
            return sum(await asyncio.gather(*(count(node, end) for _ in range(callers))))

    return asyncio.run(measure()) / seconds


def longest_write(database, seconds):
    longest, end = 0, time.monotonic() + seconds
    while (start := time.monotonic()) < end:
        database.node.execute(WRITE)
        longest = max(longest, time.monotonic() - start)
    return longest


def close(database):
    """Close the node while it still holds its read lease."""
    stop(database)
    database.node.close()
