"""An application that copies its idle database gets what it would get with plain SQLite."""

import os
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest
import quorumlite
from deployments import PRELUDE, Deployment, Member, rows_in
from harness import HANG

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")

ROWS = list(range(20))
INSERT = f"for value in {ROWS}: insert(db, [value], 1000)"
COPY = "shutil.copy('data/app.db', 'copy.db')"


def copied(member: Member) -> list[int] | str:
    return rows_in(member.folder / "copy.db")


@pytest.mark.parametrize("mode", ["DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF"])
def test_with_a_rollback_journal_the_file_has_each_commit(single: Member, mode: str) -> None:
    single.start().run(f"db = open_in({mode!r}); insert(db, [0]); {COPY}")
    assert copied(single) == [0]
    for change, rows in [
        (f"db.execute('DELETE FROM t')\n{INSERT}", ROWS),
        ("db.execute('DELETE FROM t WHERE v > 1')", [0, 1]),
        ("db.execute('VACUUM')", [0, 1]),
        ("db.execute('PRAGMA wal_checkpoint'); insert(db, [2])", [0, 1, 2]),
        ("db.execute('PRAGMA locking_mode = EXCLUSIVE'); insert(db, [3])", [0, 1, 2, 3]),
    ]:
        single.run(f"{change}\n{COPY}")
        assert copied(single) == rows, change


def test_another_process_can_copy_the_file_in_a_cluster(deployment: Deployment) -> None:
    active = deployment.start()
    active.tool("transfer", active.node, deployment.standbys[0].name)
    active.run(f"db = connect()\n{INSERT}\nos.system('cp data/app.db copy.db')")
    assert copied(active) == ROWS


def test_the_writers_own_cursor_keeps_no_commit_from_the_file(single: Member) -> None:
    single.start().run("db = connect(); insert(db, [0, 1, 2], 5000)")
    single.run("cursor = db.execute('SELECT v FROM t WHERE rowid < 4'); cursor.fetchone()")
    single.run(f"insert(db, [3]); insert(db, [4]); {COPY}")
    assert copied(single) == [0, 1, 2, 3, 4]
    assert single.run("cursor.fetchall()") == [[1], [2]]


def test_the_file_gets_the_commits_that_a_reader_has_delayed(single: Member) -> None:
    single.start().run("db = connect(); insert(db, [0]); reader = connect()")
    single.run("reader.execute('BEGIN'); reader.execute('SELECT * FROM t').fetchall()")
    single.run(f"insert(db, [1]); {COPY}")
    assert copied(single) == [0]
    assert single.run("reader.execute('SELECT v FROM t').fetchall()") == [[0]]
    single.run(f"reader.execute('COMMIT'); {COPY}")
    assert copied(single) == [0, 1]


@pytest.mark.parametrize(
    "ending",
    [
        "db.close()",
        "db.execute('PRAGMA wal_checkpoint').fetchall()",
        "db.execute('PRAGMA wal_checkpoint(TRUNCATE)').fetchall()",
        "db.execute('PRAGMA journal_mode = DELETE').fetchall()",
    ],
)
def test_with_a_wal_the_file_is_complete_when_sqlites_is(single: Member, ending: str) -> None:
    single.start().run(f"db = open_in('WAL')\n{INSERT}\n{ending}\n{COPY}")
    assert copied(single) == ROWS


@pytest.mark.skipif(not hasattr(sqlite3.Connection, "load_extension"), reason="needs extensions")
def test_a_driver_that_loads_the_extension_can_copy_its_file(tmp_path: Path) -> None:
    program = f"""
import quorumlite, shutil, sqlite3
{PRELUDE}
loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(quorumlite.__path__[0] + "/extension/quorumlite")
db = sqlite3.connect("node/main.db", isolation_level=None)
{INSERT}
shutil.copy("node/main.db", "copy.db")
"""
    with quorumlite.open(tmp_path / "node") as node:
        subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=HANG)
        assert len(node.query("SELECT v FROM t")) == len(ROWS)
    assert rows_in(tmp_path / "copy.db") == ROWS
