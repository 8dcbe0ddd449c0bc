"""Another SQLite library in the same process: Python's own."""

from __future__ import annotations

import contextlib
import sqlite3
import sys
from pathlib import Path

import pytest
import quorumlite
from conftest import RunPython, check

FILE = Path("state", "quorumlite.replica")

pytestmark = pytest.mark.skipif(
    not sys.platform.startswith(("linux", "darwin")), reason="needs locks of open file descriptions"
)

# Open the file as a user or plug-in would to inspect it.
LOOKS = [
    "SELECT count(*) FROM t",
    "PRAGMA wal_checkpoint(TRUNCATE)",
    "PRAGMA journal_mode = DELETE",
    "BEGIN IMMEDIATE",
    "BEGIN EXCLUSIVE",
    "VACUUM",
]


def look(file: Path, sql: str) -> None:
    """Fails with "database is locked" and closes, which would make stock SQLite clean up."""
    with (
        contextlib.closing(sqlite3.connect(file, timeout=0)) as other,
        pytest.raises(sqlite3.OperationalError, match="database is locked"),
    ):
        other.execute(sql).fetchall()


def test_a_second_library_finds_the_file_locked_and_does_no_damage(
    tmp_path: Path,
) -> None:
    file = tmp_path / "n" / FILE
    with quorumlite.open(tmp_path / "n") as node:
        node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        for sql in LOOKS * 2:
            look(file, sql)
        for _ in range(6):
            node.execute(
                "INSERT INTO t(v) WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s "
                "LIMIT 10000) SELECT i FROM s"
            )
            look(file, LOOKS[0])
        names = sorted(p.name for p in file.parent.iterdir())
        assert names == [FILE.name + ending for ending in ("", "-synced", "-wal")]
        before = node.content_hash().hash
    with quorumlite.open(tmp_path / "n") as node:
        assert node.query("SELECT count(*) FROM t")[0][0] == 60_000
        assert node.content_hash().hash == before


def test_access_from_another_process(node: quorumlite.Node, run_python: RunPython) -> None:
    for sql in LOOKS:
        printed = check(
            run_python(
                """
                import contextlib, sqlite3, sys
                with contextlib.closing(sqlite3.connect(sys.argv[1], timeout=0)) as other:
                    try:
                        other.execute(sys.argv[2]).fetchall()
                    except sqlite3.OperationalError as e:
                        print(e)
                """,
                Path("node") / FILE,
                sql,
            )
        )
        assert printed == "database is locked\n"
        node.execute("INSERT INTO t(v) VALUES (1)")
    assert node.query("SELECT count(*) FROM t")[0][0] == len(LOOKS)


def test_a_connection_opened_before_the_node_is_reported(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path / "n") as node:
        node.execute("CREATE TABLE t(a)")
    with contextlib.closing(sqlite3.connect(tmp_path / "n" / FILE)) as other:
        assert other.execute("SELECT * FROM t").fetchall() == []
        with pytest.raises(quorumlite.ConfigError) as e:
            quorumlite.open(tmp_path / "n")
        assert e.value.code == "CONFIG_DATABASE_IN_USE"
        other.execute("INSERT INTO t VALUES (1)")
        other.rollback()
    with quorumlite.open(tmp_path / "n") as node:
        node.execute("INSERT INTO t VALUES (2)")
        assert [tuple(row) for row in node.query("SELECT * FROM t")] == [(2,)]


def test_a_closed_node_leaves_a_standard_sqlite_file(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path / "n") as node:
        node.execute("CREATE TABLE t(a)")
        node.execute("INSERT INTO t VALUES (1)")
    with contextlib.closing(sqlite3.connect(tmp_path / "n" / FILE)) as other:
        assert other.execute("SELECT a FROM t").fetchall() == [(1,)]
