"""A SQLite without the VFS beside a node: Python's own, in a process that never uses `dbapi2`."""

import sys

import pytest
from conftest import RunPython, check

pytestmark = pytest.mark.skipif(
    not sys.platform.startswith(("linux", "darwin")), reason="needs locks of open file descriptions"
)

PLAIN = """
import contextlib, sqlite3, quorumlite

def plain(sql):
    with contextlib.closing(sqlite3.connect("n/main.db", timeout=0, isolation_level=None)) as other:
        try:
            return other.execute(sql).fetchall()
        except sqlite3.OperationalError as error:
            return str(error)
"""


def test_it_reads_but_cannot_write_and_does_no_damage(run_python: RunPython) -> None:
    """Each close would make SQLite delete the WAL, if it did not see the node's locks."""
    script = """
with quorumlite.open("n") as node:
    node.execute("CREATE TABLE t(v)")
    writes = ["DELETE FROM t", "PRAGMA journal_mode = DELETE", "BEGIN EXCLUSIVE", "VACUUM"]
    for count, sql in enumerate(writes, 1):
        node.execute("INSERT INTO t VALUES (randomblob(100000))")
        assert plain(sql) == "database is locked", sql
        assert plain("SELECT count(*) FROM t") == [(count,)]
    before = node.content_hash().hash
assert plain("SELECT count(*) FROM t") == [(4,)]
with quorumlite.open("n") as node:
    assert node.content_hash().hash == before
"""
    check(run_python(PLAIN + script))


def test_a_standalone_node_adopts_a_write_made_while_it_was_closed(run_python: RunPython) -> None:
    script = """
with quorumlite.open("n") as node:
    node.execute("CREATE TABLE t AS SELECT 1 AS v")
plain("INSERT INTO t VALUES (2)")
with quorumlite.open("n") as node:
    assert node.query("SELECT v FROM t") == [(1,), (2,)]
"""
    done = run_python(PLAIN + script)
    assert done.returncode == 0, done.stderr
    assert 'the database "main" was replaced' in done.stderr
