"""Exercises the Python library that the first argument names. run.py describes the protocol."""

import asyncio
import contextlib
import datetime
import io
import itertools
import sqlite3
import sys
import tempfile

import aiorqlite
import pyrqlite.dbapi2 as pyrqlite
import rqdb

LIBRARY, USER, PASSWORD, *ADDRESSES = sys.argv[1:]
TABLE = LIBRARY
CREATE = f"""CREATE TABLE {TABLE} (
    id INTEGER PRIMARY KEY, name TEXT UNIQUE, big INTEGER, score REAL, data BLOB, seen TIMESTAMP)"""
INSERT = f"INSERT INTO {TABLE} VALUES (NULL, ?, ?, ?, ?, ?)"
INSERT_NAME = f"INSERT INTO {TABLE} (name) VALUES (?)"
SELECT = f"SELECT name, big, score, data, seen FROM {TABLE} WHERE id = ?"
UPDATE = f"UPDATE {TABLE} SET score = 1 WHERE score IS NULL"
COUNT = f"SELECT count(*) FROM {TABLE}"
DROP = f"DROP TABLE {TABLE}"
RECORD = f"INSERT INTO writes VALUES ('{LIBRARY}', ?)"
ROW = ("Zoë's 東京 & 100%", 2**63 - 1, 2.75, b"\x00\xff", datetime.datetime(2026, 3, 1, 12, 30, 5))
NOT_UNIQUE = f"UNIQUE constraint failed: {TABLE}.name"


def equal(actual, expected):
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


@contextlib.contextmanager
def fails_with(text):
    try:
        yield
    except Exception as error:
        if text not in str(error):
            raise
    else:
        raise AssertionError(f"expected an error with {text!r}")


def options(address, password=PASSWORD):
    host, port = address.split(":")
    return {"host": host, "port": int(port), "user": USER, "password": password}


async def check_pyrqlite(address):
    cursor = pyrqlite.connect(**options(address)).cursor()
    cursor.execute(CREATE)
    equal(cursor.execute(INSERT, ROW).lastrowid, 1)
    for level in [None, "linearizable", "strong"]:
        equal(tuple(cursor.execute(SELECT, [1], consistency=level).fetchone()), ROW)
    equal(cursor.execute(SELECT, [2]).fetchall(), [])
    cursor.executemany(INSERT_NAME, [["a"], ["b"]])
    equal(cursor.rowcount, 2)
    equal(cursor.execute(UPDATE).rowcount, 2)
    equal(cursor.execute(f"PRAGMA table_info({TABLE})").fetchone()["name"], "id")
    equal(cursor.execute("SELECT length(?) AS size", ["x" * 70_000]).fetchone()[0], 70_000)
    with fails_with(NOT_UNIQUE):
        cursor.execute(INSERT, ROW)
    with fails_with("401"):
        pyrqlite.connect(**options(address, "wrong")).execute(COUNT)
    cursor.execute(DROP)


async def check_aiorqlite(address):
    async with aiorqlite.connect(**options(address)) as connection:
        cursor = connection.cursor()
        await cursor.execute(CREATE)
        equal((await cursor.execute(INSERT, ROW)).lastrowid, 1)
        await cursor.execute(SELECT, [1])
        equal([tuple(row.values()) for row in await cursor.fetchall()], [ROW])
        await cursor.executemany(INSERT_NAME, [["a"], ["b"]])
        equal((await cursor.execute(UPDATE)).rowcount, 2)
        with fails_with(NOT_UNIQUE):
            await cursor.execute(INSERT, ROW)
        await cursor.execute(DROP)


async def check_rqdb(address):
    connection = rqdb.connect([address], log=False)
    cursor = connection.cursor()
    cursor.execute(CREATE)
    row = [*ROW[:3], None, None]  # rqdb cannot bind bytes or times.
    equal(cursor.execute(INSERT, row).last_insert_id, 1)
    for level in ["weak", "linearizable", "strong"]:
        equal(cursor.execute(SELECT, [1], read_consistency=level).results, [row])
    # A follower answers "stale read", and rqdb then asks the leader.
    equal(cursor.execute(COUNT, read_consistency="none", freshness="1ns").results, [[1]])
    equal(cursor.execute("SELECT 7", read_consistency="none").results, [[7]])
    with fails_with(NOT_UNIQUE):
        cursor.executemany3([(INSERT_NAME, ["undone"]), (INSERT, row)])
    write, read = cursor.executeunified3([(INSERT_NAME, ["a"]), (COUNT, [])]).items
    equal((write.rows_affected, read.results), (1, [[2]]))
    assert "USING INTEGER PRIMARY KEY" in cursor.explain(SELECT, [1])

    with tempfile.NamedTemporaryFile(buffering=0) as file:
        connection.backup(file)
        with contextlib.closing(sqlite3.connect(file.name)) as copy:
            equal(copy.execute(COUNT).fetchall(), [(2,)])
    connection.backup(dump := io.BytesIO(), raw=True)
    with contextlib.closing(sqlite3.connect(":memory:")) as copy:
        equal(copy.executescript(dump.getvalue().decode()).execute(COUNT).fetchall(), [(2,)])
    cursor.execute(DROP)


async def write_pyrqlite(address, number):
    with contextlib.closing(pyrqlite.connect(**options(address))) as connection:
        connection.execute(RECORD, [number])


async def write_aiorqlite(address, number):
    async with aiorqlite.connect(**options(address)) as connection:
        await connection.execute(RECORD, [number])


async def write_rqdb(_address, number):
    # rqdb chooses a node by itself.
    rqdb.connect(ADDRESSES, log=False).cursor().execute(RECORD, [number])


async def main():
    check, write = {
        "pyrqlite": (check_pyrqlite, write_pyrqlite),
        "aiorqlite": (check_aiorqlite, write_aiorqlite),
        "rqdb": (check_rqdb, write_rqdb),
    }[LIBRARY]
    for address in ADDRESSES:
        await check(address)
    for number, address in enumerate(itertools.cycle(ADDRESSES)):
        try:
            await write(address, number)
        except Exception as error:
            print(number, repr(error), file=sys.stderr)
            await asyncio.sleep(0.05)
        else:
            print(number, flush=True)


asyncio.run(main())
