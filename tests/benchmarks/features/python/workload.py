"""The statements and values that the Python workers share."""

import itertools
import sqlite3
import subprocess
import sys
from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from random import Random

from protocol import FOLDER, ROWS, SQL, Keys, untimed

# What every language measures.
COMMON = (
    *("point_read", "first_row", "join", "scan", "rows", "objects", "stream", "text_search"),
    *("read_transaction", "write", "transaction", "inserts", "execute_many", "script"),
)
POINT_READ, FIRST_ROW, JOIN, SCAN = (SQL[it] for it in ("point_read", "first_row", "join", "scan"))
MANY_ROWS, ALL_ROWS, SEARCH, INSERT = (
    SQL[it] for it in ("rows", "stream", "text_search", "insert")
)
AUTHORS = ROWS // 10
BODY = "x" * 100
NOTES = [(key, BODY) for key in range(min(ROWS, 10_000))]
FEW_NOTES = NOTES[:2_000]
SCRIPT = "".join(f"INSERT INTO note(author, body) VALUES ({key}, '{BODY}');\n" for key, _ in NOTES)
COUNT_ITEMS = "SELECT count(*) FROM item"
THREADS = 16
# The reads of each thread in one operation. It makes a twentieth as many writes.
THREAD_READS = 100

UPDATE = "UPDATE item SET price = price + 1 WHERE id <= 100000"
CREATE_COPY = "CREATE TABLE copy(id INTEGER PRIMARY KEY, author, title, price, body)"
FILL_COPY = "INSERT INTO copy SELECT id, author, title, price, body FROM item WHERE id <= 100000"
# The arguments of `time_statement`.
COPY_TABLE = FILL_COPY, [CREATE_COPY], ["DROP TABLE copy"]
DELETE = "DELETE FROM copy WHERE id % 2 = 0", [CREATE_COPY, FILL_COPY], ["DROP TABLE copy"]
CREATE_INDEX = "CREATE INDEX item_price ON item(price)", (), ["DROP INDEX item_price"]

BACKUP = FOLDER / "backup.db"

# 2 kB or 1 MB.
BLOB = Random(0).randbytes(2 * ROWS)
CREATE_BLOBS = "CREATE TABLE IF NOT EXISTS file(id INTEGER PRIMARY KEY, content BLOB)"
WRITE_BLOB = "INSERT INTO file(content) VALUES (?)"
READ_BLOB = "SELECT content FROM file WHERE id = 1"

MIGRATIONS = [
    (n, f"table_{n}", f"CREATE TABLE t{n}(id INTEGER PRIMARY KEY, name TEXT)") for n in range(1, 6)
]

TENANTS = 100 if ROWS > 1_000 else 10
TENANT_SCHEMA = "".join(
    f"CREATE TABLE t{n}(id INTEGER PRIMARY KEY, name TEXT); CREATE INDEX i{n} ON t{n}(name);"
    f"INSERT INTO t{n} VALUES (1, 'ann');"
    for n in range(40)
)
TENANT_READ = "SELECT id, name FROM t7 WHERE id = ?"

DIMENSIONS = 384
CREATE_VECTORS = f"CREATE VIRTUAL TABLE vectors USING vec0(embedding float[{DIMENSIONS}])"
INSERT_VECTOR = "INSERT INTO vectors(embedding) VALUES (?)"
NEAREST = "SELECT rowid FROM vectors WHERE embedding MATCH ? AND k = 10"

_numbers = itertools.count()


@dataclass
class Item:
    id: int
    author: int
    title: str
    price: float


def new_name() -> str:
    """A name for a database, a table or a file."""
    return f"new{next(_numbers)}"


def vector(seed: int) -> bytes:
    """Its elements are small integers, so a distance does not depend on the order of its sum."""
    return array("f", list(Random(seed).randbytes(DIMENSIONS))).tobytes()


def vector_batches() -> Iterator[list[tuple[bytes]]]:
    for seeds in itertools.batched(range(min(ROWS, 20_000)), 1_000, strict=True):
        yield [(vector(seed),) for seed in seeds]


def thread_keys(keys: Keys, each: int) -> list[Keys]:
    """For each thread, `each` scattered keys for every one of `keys`."""
    return [
        [(key + n * 104_729) % ROWS + 1 for key in keys for n in range(first, first + each)]
        for first in range(0, THREADS * each, each)
    ]


def run_program(code: str, keys: Keys) -> int:
    """Run `code` in a new process for each key, and add up what it prints."""
    command = [sys.executable, "-c", code]
    return sum(int(subprocess.check_output(command, cwd=FOLDER)) for _ in keys)


def time_statement(
    execute: Callable[[str], int],
    keys: Keys,
    sql: str,
    before: Sequence[str] = (),
    after: Sequence[str] = (),
) -> int:
    """Run `sql` for each key, between statements that are not timed. Return the changed rows."""
    changed = 0
    for _ in keys:
        with untimed():
            for statement in before:
                execute(statement)
        changed += execute(sql)
        with untimed():
            for statement in after:
                execute(statement)
    return changed


def discard_backup() -> int:
    """Delete `BACKUP`, and return the number of its items."""
    with untimed():
        with closing(sqlite3.connect(BACKUP)) as db:
            items: int = db.execute(COUNT_ITEMS).fetchall()[0][0]
        BACKUP.unlink()
    return items
