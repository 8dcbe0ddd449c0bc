"""The database as text and as a file of SQLite: `iterdump`, `backup`, `serialize`."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
from quorumlite import dbapi2
from quorumlite.dbapi2 import _dump

SCHEMA = """
    CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, rowid TEXT);
    CREATE TABLE child(id REFERENCES parent, twice AS (id * 2), at DEFAULT CURRENT_TIMESTAMP);
    CREATE TABLE pair(b TEXT COLLATE NOCASE, a, PRIMARY KEY (a, b)) WITHOUT ROWID;
    CREATE INDEX "by ""at"" " ON child(at) WHERE at IS NOT NULL;
    CREATE VIEW both AS SELECT * FROM parent, child USING (id);
    CREATE TRIGGER added AFTER INSERT ON parent BEGIN
        INSERT INTO pair VALUES ('parent', new.id); SELECT 1;
    END;
    CREATE VIRTUAL TABLE words USING fts5(word);
    CREATE VIRTUAL TABLE boxes USING rtree(id, x0, x1);
    INSERT INTO boxes VALUES (7, 1, 2);
    PRAGMA user_version = 7;
"""


@pytest.fixture
def connection() -> Iterator[dbapi2.Connection]:
    connection = dbapi2.connect(":memory:")
    connection.executescript(SCHEMA)
    texts = [(None, "it's"), (None, None), (None, "é\n"), (10, ""), (None, "x" * 5000)]
    connection.executemany("INSERT INTO parent VALUES (?, ?)", texts)
    numbers = [(1, 0.1), (2, 1e300), (3, -(2**63)), (10, b"\0'\xff"), (11, float("inf"))]
    connection.executemany("INSERT INTO child(id, at) VALUES (?, ?)", numbers)
    connection.execute("INSERT INTO words VALUES ('quorum')")
    connection.commit()
    yield connection
    connection.close()


QUERIES = (
    "SELECT * FROM parent ORDER BY id",
    "SELECT * FROM child ORDER BY id",
    "SELECT * FROM pair ORDER BY a",
    "SELECT count(*) FROM both",
    "SELECT * FROM words WHERE words MATCH 'quorum'",
    "SELECT * FROM boxes WHERE x0 < 2",
    "SELECT type, name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY name",
    "SELECT seq FROM sqlite_sequence WHERE name = 'parent'",
    "PRAGMA user_version",
)


def contents(connection: dbapi2.Connection | sqlite3.Connection) -> list[object]:
    return [connection.execute(query).fetchall() for query in QUERIES]


def test_a_backup_is_a_standard_sqlite_file(connection: dbapi2.Connection, tmp_path: Path) -> None:
    with contextlib.closing(sqlite3.connect(tmp_path / "copy.db")) as copy:
        copy.execute("CREATE TABLE old(a)")
        steps: list[tuple[int, int, int]] = []
        connection.backup(copy, pages=5, progress=lambda *step: steps.append(step))
    assert len(steps) > 1
    assert steps[-1][:2] == (sqlite3.SQLITE_DONE if hasattr(sqlite3, "SQLITE_DONE") else 101, 0)
    with contextlib.closing(sqlite3.connect(tmp_path / "copy.db")) as copy:
        assert contents(copy) == contents(connection)
        assert copy.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


def test_a_backup_replaces_the_target_database(connection: dbapi2.Connection) -> None:
    with contextlib.closing(dbapi2.connect(":memory:")) as copy:
        copy.executescript(
            "CREATE TABLE parent(a PRIMARY KEY); CREATE TABLE x(a REFERENCES parent);"
            "INSERT INTO parent VALUES (1); INSERT INTO x VALUES (1); CREATE VIEW v AS SELECT 1;"
        )
        connection.backup(copy)
        assert contents(copy) == contents(connection)


def test_bytes_of_a_file_become_a_database(connection: dbapi2.Connection) -> None:
    image = connection.serialize()
    assert image.startswith(b"SQLite format 3\0")
    with contextlib.closing(dbapi2.connect(":memory:", autocommit=False)) as copy:
        copy.deserialize(image)
        assert contents(copy) == contents(connection)
        with pytest.raises(dbapi2.NotSupportedError, match="not empty"):
            copy.deserialize(image)


def test_serializing_needs_no_temporary_directory(
    connection: dbapi2.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", "/nothing/of/that/name")
    assert connection.serialize().startswith(b"SQLite format 3\0")


def test_a_dump_paginates_tables(
    connection: dbapi2.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    unpaged = list(connection.iterdump())
    monkeypatch.setattr(_dump, "_PAGE", 2)
    assert list(connection.iterdump()) == unpaged


def test_a_dump_may_exceed_the_result_limit() -> None:
    with contextlib.closing(dbapi2.connect(":memory:")) as connection:
        connection.execute("CREATE TABLE t(a)")
        for _ in range(3):
            connection.executemany("INSERT INTO t VALUES (zeroblob(?))", [(2**20,)] * 12)
            connection.commit()
        assert sum(map(len, connection.iterdump())) > 2 * 36 * 2**20


def test_a_dump_reads_one_snapshot_and_its_own_writes(node: quorumlite.Node) -> None:
    with contextlib.closing(dbapi2.connect(node)) as connection:
        dump = connection.iterdump()
        next(dump)
        node.execute("INSERT INTO t VALUES (1, 'late')")
        assert "late" not in "".join(dump)
        connection.execute("INSERT INTO t VALUES (2, 'mine')")
        dumped = "".join(connection.iterdump())
        assert "'late'" in dumped
        assert "'mine'" in dumped
        connection.rollback()
