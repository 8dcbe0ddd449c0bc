"""`executemany`: batching, and data frames as input."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
import quorumlite
from quorumlite import dbapi2


@pytest.fixture
def connection() -> Iterator[dbapi2.Connection]:
    connection = dbapi2.connect(":memory:")
    connection.execute("CREATE TABLE t(a INTEGER PRIMARY KEY, b, c DEFAULT 'c')")
    yield connection
    connection.close()


ROWS = [(i, f"it's {i}?") for i in range(5_000)]
NAMED = [{"a": i, "b": b} for i, b in ROWS]


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        ("INSERT INTO t(a, b) VALUES (?, ?)", ROWS),
        ('insert into main . "t" (a, [b]) values(?,?) ;', ROWS),
        ("REPLACE INTO t(a, b) VALUES (?, ?)", ROWS + ROWS[:9]),
        ("INSERT OR IGNORE INTO t(a, b) VALUES (?, ?)", ROWS + ROWS[:9]),
        ("INSERT INTO t(a, b) VALUES (?, ?)", [*ROWS, ROWS[7], (9_999, "not reached")]),
        ("INSERT INTO t(a, b) VALUES (?, ?)", [*ROWS[:9], (9, "b", "c"), (10,), (11, "b")]),
        ("INSERT INTO t(a, b) VALUES (?, ?)", [*ROWS, [5_000, None], {"a": 1, "b": 2}, (5_001, 1)]),
        ("INSERT INTO t(a, b) VALUES (?, ?)", [*ROWS, (5_000, object()), (5_001, 1)]),
        ("INSERT INTO t(a, b) VALUES (:a, :b)", NAMED),
        ("INSERT INTO t(b, a, c) VALUES (:b, :a, :b)", NAMED),
        # No row of parameters alone: each goes by itself.
        ("INSERT INTO t(a, b) VALUES (?, ? || (SELECT count(*) FROM t))", ROWS[:20]),
        ("INSERT INTO t(a, b) SELECT 5000 + ?1, 0 UNION ALL VALUES (?1, ?2)", ROWS[:20]),
        ("INSERT INTO t(a, b) VALUES (?, ?) ON CONFLICT DO UPDATE SET b = 0", ROWS[:9] * 2),
        ("UPDATE t SET b = ?2 WHERE a >= ?1", ROWS[:20]),
    ],
)
def test_matches_sqlite3(sql: str, rows: list[Any], connection: dbapi2.Connection) -> None:
    outcomes = []
    theirs = sqlite3.connect(":memory:")
    theirs.execute("CREATE TABLE t(a INTEGER PRIMARY KEY, b, c DEFAULT 'c')")
    for c in (connection, theirs):
        cursor: Any = c.cursor()
        error = ""
        try:
            cursor.executemany(sql, rows)
        except (dbapi2.Error, sqlite3.Error) as e:
            error = type(e).__name__
        rowcount = None if error else cursor.rowcount
        found = c.execute("SELECT * FROM t ORDER BY a").fetchall()
        outcomes.append((error, rowcount, c.total_changes, found))
    theirs.close()
    assert outcomes[0] == outcomes[1]


@pytest.mark.slow
def test_a_transaction_takes_hundreds_of_thousands_of_rows(connection: dbapi2.Connection) -> None:
    rows = ((i, "some text") for i in range(300_000))
    assert connection.executemany("INSERT INTO t(a, b) VALUES (?, ?)", rows).rowcount == 300_000
    connection.commit()
    assert connection.execute("SELECT count(*) FROM t").fetchone() == (300_000,)


def test_dataclasses_bind_by_name(connection: dbapi2.Connection) -> None:
    @dataclass
    class Thing:
        b: str
        a: int | None = None

    connection.executemany("INSERT INTO t(a, b) VALUES (:a, :b)", [Thing("x"), Thing("y", 7)])
    connection.execute("INSERT INTO t(b) VALUES (:b)", Thing("z"))
    assert connection.execute("SELECT a, b FROM t").fetchall() == [(1, "x"), (7, "y"), (8, "z")]
    with pytest.raises(dbapi2.ProgrammingError, match="has no name"):
        connection.execute("INSERT INTO t(b) VALUES (?)", Thing("z"))


@pytest.mark.parametrize(
    ("package", "kind"), [("pandas", "DataFrame"), ("polars", "DataFrame"), ("pyarrow", "table")]
)
def test_third_party_tables(package: str, kind: str, connection: dbapi2.Connection) -> None:
    columns = {"a": [1, 2], "b": ["x", None], "unused": [0.5, 1.5]}
    frame = getattr(pytest.importorskip(package), kind)(columns)
    connection.executemany("INSERT INTO t(c, a, b) VALUES (9, :a, :b)", frame)
    assert connection.execute("SELECT * FROM t").fetchall() == [(1, "x", 9), (2, None, 9)]
    connection.execute("DELETE FROM t")
    connection.executemany("INSERT INTO t VALUES (?, ?, ?)", frame)
    assert connection.execute("SELECT * FROM t").fetchall() == [(1, "x", 0.5), (2, None, 1.5)]
    with pytest.raises(dbapi2.ProgrammingError, match="no column for d"):
        connection.executemany("INSERT INTO t(a) VALUES (:d)", frame)


def test_results_of_a_query(connection: dbapi2.Connection) -> None:
    with quorumlite.open(":memory:") as node:
        rows = node.query("SELECT 1, 'x' UNION ALL SELECT 2, 'y'")
        connection.executemany("INSERT INTO t(a, b) VALUES (?, ?)", rows)
    assert connection.execute("SELECT a, b FROM t").fetchall() == [(1, "x"), (2, "y")]


def test_missing_pandas_values_are_null(connection: dbapi2.Connection) -> None:
    pandas = pytest.importorskip("pandas")
    times = pandas.to_datetime(["2020-01-02 03:04:05", None])
    frame = pandas.DataFrame({"b": [float("nan"), 1.5], "c": times})
    connection.executemany("INSERT INTO t(b, c) VALUES (?, ?)", frame)
    found = connection.execute("SELECT b, c FROM t").fetchall()
    assert found == [(None, "2020-01-02 03:04:05"), (1.5, None)]


def test_numpy_scalars_bind_as_numbers(connection: dbapi2.Connection) -> None:
    numpy = pytest.importorskip("numpy")
    connection.executemany("INSERT INTO t VALUES (?, ?, ?)", numpy.arange(6).reshape(2, 3))
    at = numpy.datetime64("2020-01-02T03:04:05", "ns")
    connection.execute("INSERT INTO t VALUES (?, ?, ?)", [numpy.int64(7), numpy.bool_(True), at])
    found = connection.execute("SELECT * FROM t").fetchall()
    assert found == [(0, 1, 2), (3, 4, 5), (7, 1, "2020-01-02 03:04:05")]


def test_a_generator_may_reuse_its_buffer(connection: dbapi2.Connection) -> None:
    def rows() -> Iterator[Any]:
        buffer = bytearray(1)
        for i in range(3):
            buffer[0] = i
            yield buffer, memoryview(buffer)

    connection.executemany("INSERT INTO t(b, c) VALUES (?, ?)", rows())
    found = connection.execute("SELECT b, c FROM t").fetchall()
    assert found == [(bytes([i]),) * 2 for i in range(3)]


def test_large_rows_are_written_as_the_iterator_advances(connection: dbapi2.Connection) -> None:
    def rows() -> Iterator[Any]:
        for i in range(40):
            assert connection.total_changes >= i - 2
            yield (bytes(600_000),)

    with connection:
        assert connection.executemany("INSERT INTO t(b) VALUES (?)", rows()).rowcount == 40
    assert connection.execute("SELECT sum(length(b)) FROM t").fetchone() == (24_000_000,)


def test_autocommit_commits_all_batches_at_once() -> None:
    with quorumlite.open(":memory:") as node:
        connection = dbapi2.connect(node, autocommit=True)
        connection.execute("CREATE TABLE t(a, b)")

        def rows() -> Iterator[Any]:
            yield from ROWS
            assert connection.total_changes > 0
            assert node.query("SELECT count(*) FROM t")[0][0] == 0

        assert connection.executemany("INSERT INTO t VALUES (?, ?)", rows()).rowcount == len(ROWS)
        assert not connection.in_transaction
        assert node.query("SELECT count(*) FROM t")[0][0] == len(ROWS)
        connection.close()


@pytest.mark.parametrize("count", [3, 5_000])
@pytest.mark.parametrize(
    ("last", "message"),
    [((0, None), "UNIQUE"), ((-1, 7), "FOREIGN KEY"), ((-1, object()), "not supported")],
)
def test_autocommit_writes_nothing_after_an_error(
    count: int, last: Any, message: str, connection: dbapi2.Connection
) -> None:
    connection.isolation_level = None
    connection.execute("PRAGMA foreign_keys = ON")
    connection.execute("CREATE TABLE u(a UNIQUE, b REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    rows = [(i, None) for i in range(count)]
    with pytest.raises(dbapi2.Error, match=message):
        connection.executemany("INSERT INTO u VALUES (?, ?)", [*rows, last])
    assert not connection.in_transaction
    assert connection.execute("SELECT count(*) FROM u").fetchone() == (0,)
