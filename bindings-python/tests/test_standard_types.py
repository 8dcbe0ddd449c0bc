"""The exceptions, rows, adapters and converters of `sqlite3` work with our connections."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from fractions import Fraction
from typing import Any
from unittest.mock import patch

import pytest
from conftest import RunPython, check
from quorumlite import dbapi2


@pytest.fixture(params=[sqlite3, dbapi2], ids=["sqlite3", "quorumlite"])
def db(request: pytest.FixtureRequest) -> Iterator[Any]:
    detect_types = sqlite3.PARSE_DECLTYPES | sqlite3.PARSE_COLNAMES
    with (
        patch.dict(sqlite3.adapters),
        patch.dict(sqlite3.converters),
        closing(request.param.connect(":memory:", detect_types=detect_types)) as connection,
    ):
        connection.execute("CREATE TABLE t(a fraction UNIQUE)")
        yield connection


def test_every_exception_derives_from_its_counterpart() -> None:
    for name in dir(sqlite3):
        if name.endswith(("Error", "Warning")):
            assert issubclass(getattr(dbapi2, name), getattr(sqlite3, name)), name


def test_errors_have_the_standard_class_and_message(db: Any) -> None:
    compound = " UNION ".join(["SELECT 1"] * 501)
    for sql, kind, message in (
        ("SELECT * FROM u", sqlite3.OperationalError, "no such table: u"),
        ("INSERT INTO t VALUES (1), (1)", sqlite3.IntegrityError, "UNIQUE constraint failed: t.a"),
        (compound, sqlite3.OperationalError, "too many terms in compound SELECT"),
        ("SELECT zeroblob(2e9)", sqlite3.DataError, "string or blob too big"),
    ):
        with pytest.raises(kind) as caught:
            db.execute(sql)
        assert caught.value.args == (message,)


@pytest.mark.parametrize("factory", [sqlite3.Row, type("Subclass", (sqlite3.Row,), {})])
def test_rows_are_of_the_standard_class(db: Any, factory: Any) -> None:
    db.row_factory = factory
    sql = """SELECT column1 AS a, 0 AS a, 0 AS 'é" [x]', 0 AS '' FROM (VALUES (1), (2), (3), (4))"""
    cursor = db.execute(sql)
    rows = [cursor.fetchone(), next(cursor), *cursor.fetchmany(1), *cursor.fetchall()]
    assert [(type(row), row["A"]) for row in rows] == [(factory, n) for n in (1, 2, 3, 4)]
    assert rows[0].keys() == ["a", "a", 'é"', ""]
    assert db.execute("DELETE FROM t").fetchall() == []


def test_registrations_also_affect_statements_that_have_run(db: Any) -> None:
    def read() -> Any:
        return db.execute("SELECT a, ? FROM t", [1.5]).fetchone()

    sqlite3.register_adapter(Fraction, str)
    with db:
        db.executemany("INSERT INTO t VALUES (?)", [[Fraction(1, 3)]])
    assert read() == read() == ("1/3", 1.5)
    sqlite3.register_converter("fraction", lambda text: Fraction(text.decode()))
    assert read() == (Fraction(1, 3), 1.5)
    sqlite3.register_adapter(float, str)
    assert read() == (Fraction(1, 3), "1.5")


def test_values_conform_to_the_standard_protocol(db: Any) -> None:
    class Point:
        def __conform__(self, protocol: object) -> str | None:
            return "point" if protocol is sqlite3.PrepareProtocol else None

    assert db.execute("SELECT ?", [Point()]).fetchone() == ("point",)


def test_another_thread_may_read_attributes_but_not_commit(db: Any) -> None:
    db.execute("INSERT INTO t VALUES (1), (2)")
    with ThreadPoolExecutor(1) as other:
        read = other.submit(lambda: (db.total_changes, db.in_transaction, db.isolation_level))
        assert read.result() == (2, True, "")
        assert isinstance(other.submit(db.commit).exception(), sqlite3.ProgrammingError)


def test_python_may_lack_sqlite3(run_python: RunPython) -> None:
    script = """
        import datetime, sys
        sys.modules["_sqlite3"] = None
        from quorumlite import dbapi2

        db = dbapi2.connect(":memory:", detect_types=dbapi2.PARSE_COLNAMES)
        db.row_factory = dbapi2.Row
        now = datetime.datetime.now(datetime.timezone.utc)
        assert db.execute('SELECT ? AS "at [timestamp]"', [now]).fetchone()["at"] == now
        try:
            db.execute("SELECT a")
        except dbapi2.OperationalError as error:
            print(error)
        db.close()
    """
    assert check(run_python(script)) == "no such column: a\n"
