"""Functions, collations, authorizers and progress handlers in Python."""

from __future__ import annotations

import gc
import itertools
import sqlite3
import threading
import time
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import pytest
import quorumlite
from quorumlite import dbapi2

SCHEMA = """
    CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT);
    INSERT INTO t VALUES (1, 'ccc'), (2, 'z'), (3, 'bb');
    CREATE TABLE other(a);
    CREATE VIEW doubled AS SELECT twice(id) FROM t;
"""
ENDLESS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c) SELECT max({}) FROM c"


class Product:
    def __init__(self) -> None:
        self.product = 1

    def step(self, n: int) -> None:
        self.product *= n

    def inverse(self, n: int) -> None:
        self.product //= n

    def value(self) -> int:
        return self.product

    finalize = value


def prepare(connection: Any) -> None:
    connection.create_function("Twice", 1, lambda x: x * 2)
    connection.create_window_function("product", 1, Product)
    connection.create_collation("shorter", lambda a, b: len(a) - len(b))
    connection.executescript(SCHEMA)


@pytest.fixture
def node() -> Iterator[quorumlite.Node]:
    with quorumlite.open(":memory:") as node:
        yield node


@pytest.fixture
def db(node: quorumlite.Node) -> Iterator[dbapi2.Connection]:
    with closing(dbapi2.connect(node)) as connection:
        prepare(connection)
        yield connection


@pytest.mark.skipif(not hasattr(sqlite3.Connection, "create_window_function"), reason="from 3.11")
@pytest.mark.parametrize("before", ["", "INSERT INTO t VALUES (4, 'aaaa')"])
def test_reads_match_sqlite3(db: dbapi2.Connection, before: str) -> None:
    with closing(sqlite3.connect(":memory:")) as plain:
        prepare(plain)
        for sql in 3 * (
            "SELECT twice(name), twice(x'01'), twice(0.5) FROM t WHERE twice(id) > :least",
            "SELECT * FROM doubled",
            "SELECT product(id) FROM t GROUP BY id % 2",
            "SELECT product(id) OVER (ORDER BY id ROWS 1 PRECEDING) FROM t",
            "SELECT twice(id) FROM t ORDER BY name COLLATE shorter",
        ):
            if not db.in_transaction:
                db.execute(before), plain.execute(before)
            given = {"least": 2} if ":" in sql else ()
            assert db.execute(sql, given).fetchall() == plain.execute(sql, given).fetchall()
        db.commit()


def test_callbacks_run_on_the_calling_thread(db: dbapi2.Connection) -> None:
    db.create_function("thread", 0, threading.get_ident)
    assert db.execute("SELECT thread()").fetchone() == (threading.get_ident(),)


def test_callbacks_are_per_connection(db: dbapi2.Connection, node: quorumlite.Node) -> None:
    for sql in ("SELECT * FROM doubled", "SELECT 'a' < 'b' COLLATE shorter"):
        db.execute(sql)
        with pytest.raises(quorumlite.ProgrammingError, match="no such"):
            node.query(sql)


def test_builtin_names_keep_their_meaning(db: dbapi2.Connection) -> None:
    with pytest.warns(RuntimeWarning, match="cannot be overridden"):
        db.create_function("FLOOR", 1, lambda x: x)
    assert db.execute("SELECT floor(1.5), twice(1)").fetchone() == (1, 2)


@pytest.mark.parametrize("level", ["", None])
@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO other SELECT product(id) FROM t",
        "CREATE TABLE u(a COLLATE shorter)",
    ],
)
def test_writes_are_refused_with_the_reason(
    db: dbapi2.Connection, level: str | None, sql: str
) -> None:
    db.isolation_level = level
    with pytest.raises(dbapi2.NotSupportedError, match="a write runs on every node"):
        db.execute(sql)
    db.commit()
    assert db.execute("SELECT * FROM other").fetchall() == []


@pytest.mark.parametrize("level", ["", None])
def test_writes_call_deterministic_functions_as_in_sqlite3(
    db: dbapi2.Connection, level: Any
) -> None:
    def content(connection: Any) -> Any:
        connection.isolation_level = level
        connection.create_function("twice", 1, lambda x: x * 2, deterministic=True)
        connection.execute("CREATE UNIQUE INDEX i ON other(twice(a))")
        connection.execute("INSERT INTO other SELECT * FROM doubled")
        connection.executemany("INSERT INTO other VALUES (?)", [("a",), (b"b",), (0.5,)])
        connection.executemany("UPDATE t SET name = twice(name) WHERE id = ?", [(1,), (2,), (1,)])
        with pytest.raises(connection.IntegrityError):
            connection.execute("INSERT INTO other VALUES (7), ('a')")
        with pytest.raises(connection.OperationalError, match="user-defined function raised"):
            connection.execute("INSERT INTO other VALUES (8), (NULL)")
        connection.commit()
        looks = ("SELECT * FROM t", "SELECT * FROM other", "PRAGMA integrity_check")
        return [connection.execute(sql).fetchall() for sql in looks]

    with closing(sqlite3.connect(":memory:")) as plain:
        plain.executescript(SCHEMA)
        assert content(db) == content(plain)


@pytest.mark.parametrize("level", ["", None])
def test_each_call_of_a_nondeterministic_function_has_its_own_result(
    db: dbapi2.Connection, level: Any
) -> None:
    def content(connection: Any) -> Any:
        connection.isolation_level = level
        numbers = itertools.count()
        connection.create_function("next", -1, lambda *_: next(numbers))
        connection.execute("CREATE TABLE next(a UNIQUE, b DEFAULT (next()))")
        connection.execute("CREATE INDEX plain ON next(b)")
        connection.execute("UPDATE t SET name = next() || twice(next(id % 2)) || next()")
        connection.execute("INSERT INTO next(a) SELECT * FROM doubled")
        connection.executemany("INSERT INTO next VALUES (?, next())", [("a",), ("b",)])
        with pytest.raises(connection.IntegrityError):
            connection.execute("INSERT INTO next(a) VALUES ('c'), ('a')")
        with pytest.raises(connection.OperationalError, match="non-deterministic"):
            connection.execute("CREATE INDEX i ON t(next(id))")
        connection.execute("DELETE FROM next WHERE next() % 3 = 0")
        connection.commit()
        return connection.execute("SELECT * FROM t, next ORDER BY id, a").fetchall(), next(numbers)

    with closing(sqlite3.connect(":memory:")) as plain:
        prepare(plain)
        assert content(db) == content(plain)


def test_an_indexed_function_must_be_deterministic(
    db: dbapi2.Connection, node: quorumlite.Node
) -> None:
    db.execute("CREATE VIRTUAL TABLE docs USING fts5(a)")
    db.execute("BEGIN CONCURRENT")
    db.execute("INSERT INTO docs VALUES (twice(1))")
    with closing(dbapi2.connect(node)) as other:
        other.create_function("twice", 1, lambda x: x * 2, deterministic=True)
        other.execute("CREATE INDEX i ON t(twice(id))")
    with pytest.raises(quorumlite.ConflictError):
        db.commit()
    with pytest.raises(dbapi2.NotSupportedError, match="declare it deterministic"):
        db.execute("INSERT INTO t VALUES (4, 'd')")


def test_a_write_that_runs_again_under_the_lock_keeps_its_results(
    db: dbapi2.Connection, node: quorumlite.Node
) -> None:
    db.create_function("next", 0, itertools.count().__next__)
    db.execute("BEGIN CONCURRENT")
    db.execute("UPDATE t SET name = next()")
    node.execute("INSERT INTO other VALUES (1)")
    # A large transaction takes the write lock.
    for _ in range(3):
        db.execute("INSERT INTO other VALUES (length(?))", [bytes(6 << 20)])
    db.commit()
    assert db.execute("SELECT group_concat(name) FROM t").fetchone() == ("0,1,2",)


def test_exceptions_are_chained_and_the_transaction_continues(db: dbapi2.Connection) -> None:
    db.execute("INSERT INTO other VALUES (NULL)")
    with pytest.raises(dbapi2.OperationalError, match="user-defined function raised") as caught:
        db.execute("SELECT twice(a) FROM other")
    assert isinstance(caught.value.__cause__, TypeError)
    db.commit()
    assert db.execute("SELECT * FROM other").fetchall() == [(None,)]


def test_ctrl_c_in_a_callback_ends_the_statement(db: dbapi2.Connection) -> None:
    def interrupted(_: int) -> None:
        raise KeyboardInterrupt

    db.create_function("f", 1, interrupted)
    with pytest.raises(KeyboardInterrupt):
        db.execute(ENDLESS.format("f(i)"))
    assert db.execute("SELECT twice(2)").fetchone() == (4,)


def test_a_callback_may_use_the_node_and_not_its_own_connection(
    db: dbapi2.Connection, node: quorumlite.Node
) -> None:
    db.create_function("f", 0, lambda: node.execute("DELETE FROM t").rows_affected)
    assert db.execute("SELECT f()").fetchone() == (3,)
    for use in (lambda: db.execute("SELECT f()"), db.close):
        db.create_function("f", 0, use)
        with pytest.raises(dbapi2.OperationalError) as caught:
            db.execute("SELECT f()")
        assert "use another connection" in str(caught.value.__cause__)


def test_a_callback_cycle_does_not_leak_its_connection(node: quorumlite.Node) -> None:
    connection = dbapi2.connect(node)
    connection.create_function("f", 0, connection.__hash__)
    connection.execute("SELECT f()")
    left = weakref.ref(connection)
    del connection
    gc.collect()
    assert left() is None


@pytest.mark.parametrize("level", ["", None])
def test_an_authorizer_denies_and_masks_for_its_connection_alone(
    db: dbapi2.Connection, node: quorumlite.Node, level: str | None
) -> None:
    def authorize(code: int, _table: str, column: str, *_: object) -> int:
        if code in (dbapi2.SQLITE_DELETE, dbapi2.SQLITE_PRAGMA):
            return dbapi2.SQLITE_DENY
        return dbapi2.SQLITE_IGNORE if column == "name" else dbapi2.SQLITE_OK

    read = "SELECT id, name FROM t WHERE id = 2"
    db.isolation_level = level
    db.execute(read), db.execute(read)
    db.set_authorizer(authorize)
    db.execute("INSERT INTO other VALUES (1)")
    assert db.execute(read).fetchall() == [(2, None)]
    assert node.query(read) == [(2, "z")]
    for sql in ("DELETE FROM t", "DROP TABLE t", "PRAGMA query_only = OFF"):
        with pytest.raises(dbapi2.DatabaseError, match="not authorized"):
            db.execute(sql)
    with pytest.raises(dbapi2.NotSupportedError):
        db.execute("INSERT INTO other SELECT name FROM t")
    db.commit()
    assert node.query("SELECT count(*), (SELECT count(*) FROM other) FROM t") == [(3, 1)]


def test_a_progress_handler_ends_reads_and_writes(db: dbapi2.Connection) -> None:
    for sql in (ENDLESS.format("i"), "CREATE TABLE u AS " + ENDLESS.format("i")):
        answers = [True, False, False]
        db.set_progress_handler(answers.pop, 5000)
        with pytest.raises(dbapi2.OperationalError, match="interrupted"):
            db.execute(sql)
        assert answers == []
    db.set_progress_handler(None, 0)
    db.execute("CREATE TABLE u(a)")


def test_an_authorizer_cannot_be_bypassed(db: dbapi2.Connection, node: quorumlite.Node) -> None:
    db.execute("CREATE VIRTUAL TABLE docs USING fts5(name, content=t, content_rowid=id)")
    db.set_authorizer(lambda _, *names: int(names[:2] == ("t", "name")))
    for _ in range(2):
        # The compiled statement stays cached on a pooled connection.
        node.query("SELECT * FROM docs")
        with pytest.raises(dbapi2.DatabaseError):
            db.execute("SELECT * FROM docs")
    with pytest.raises(dbapi2.DatabaseError):
        list(db.iterdump(filter="t"))


def test_a_collation_that_fails_gives_no_rows(db: dbapi2.Connection) -> None:
    db.create_collation("bad", lambda a, b: int(a))
    with pytest.raises(dbapi2.OperationalError):
        db.execute("SELECT * FROM t WHERE name = 'x' COLLATE bad")


def test_connections_may_define_one_name_differently(
    db: dbapi2.Connection, node: quorumlite.Node
) -> None:
    with closing(dbapi2.connect(node)) as other:
        other.create_function("twice", -1, lambda *all_: len(all_))
        assert [c.execute("SELECT twice(4)").fetchone() for c in (db, other, db)] == [
            (8,),
            (1,),
            (8,),
        ]


def test_executemany_is_interrupted_too(db: dbapi2.Connection) -> None:
    db.isolation_level = None
    answers = iter([True])
    db.set_progress_handler(lambda: next(answers, False), 1)
    with pytest.raises(dbapi2.OperationalError, match="interrupted"):
        db.executemany("INSERT INTO other VALUES (?)", [(1,), (2,)])
    assert db.execute("SELECT * FROM other").fetchall() == []


def test_callbacks_leave_permits_for_their_own_reads(node: quorumlite.Node) -> None:
    def look_up() -> int:
        time.sleep(0.05)  # the others come meanwhile
        return len(node.query("SELECT 1", timeout=5))

    def ask(_: int) -> Any:
        with closing(dbapi2.connect(node)) as connection:
            connection.create_function("f", 0, look_up)
            return connection.execute("SELECT f()").fetchone()

    with ThreadPoolExecutor(40) as pool:
        assert set(pool.map(ask, range(40))) == {(1,)}


def test_the_trace_has_the_values(db: dbapi2.Connection) -> None:
    traced: list[str] = []
    db.set_trace_callback(traced.append)
    db.execute("SELECT '?', ?, ?3, ? -- ?", ["it's", 0, b"\x01", None])
    db.execute("SELECT :a, :b, :a", {"a": True, "b": float("nan")})
    assert traced == ["SELECT '?', 'it''s', x'01', NULL -- ?", "SELECT 1, NULL, 1"]


def test_an_aggregate_overrides_the_built_in_median(tmp_path: Any) -> None:
    with closing(dbapi2.connect(tmp_path)) as own, closing(dbapi2.connect(tmp_path)) as other:
        own.executescript("CREATE TABLE t(n); INSERT INTO t VALUES (2), (3), (7)")
        own.create_window_function("MEDIAN", 1, Product)
        for _ in range(3):
            assert other.execute("SELECT median(n) FROM t").fetchall() == [(3,)]
            assert own.execute("SELECT median(n) FROM t").fetchall() == [(42,)]
        window = "SELECT median(n) OVER (ROWS 1 PRECEDING) FROM t"
        assert own.execute(window).fetchall() == [(2,), (6,), (21,)]
        own.execute("BEGIN CONCURRENT")
        own.execute("INSERT INTO t VALUES (10)")
        assert own.execute("SELECT median(n), percentile(n, 50) FROM t").fetchall() == [(420, 5)]
        own.commit()
        own.isolation_level = None
        with pytest.raises(dbapi2.Error, match="only on this connection"):
            own.execute("INSERT INTO t SELECT median(n) FROM t")


def test_a_function_overrides_the_built_in_regexp(tmp_path: Any) -> None:
    with closing(dbapi2.connect(tmp_path, isolation_level=None)) as db:
        db.executescript("CREATE TABLE t(a); INSERT INTO t VALUES ('A'), ('b'), ('c')")
        db.create_function("regexp", 2, lambda pattern, text: pattern == text.lower())
        for _ in range(3):
            assert db.execute("SELECT a FROM t WHERE a REGEXP 'a'").fetchall() == [("A",)]
        assert db.execute("DELETE FROM t WHERE a REGEXP 'b'").rowcount == 1
        with pytest.raises(dbapi2.Error, match="differs from the built-in one"):
            db.execute("DELETE FROM t WHERE a REGEXP 'a'")
