"""Connection settings, compared with `sqlite3` in an owner, in a client and on a follower."""

from __future__ import annotations

import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG
from quorumlite import dbapi2

SCHEMA = """
    CREATE TABLE word(w TEXT PRIMARY KEY CHECK (w <> "bad"));
    CREATE INDEX folded ON word(w COLLATE NOCASE) WHERE w <> "bad" OR w IS NOT NULL;
    INSERT INTO word VALUES ('abc'), ('ABD');
    CREATE TABLE child(w REFERENCES word);
    CREATE TABLE n(i);
    CREATE TRIGGER up AFTER INSERT ON n WHEN new.i < 3 BEGIN INSERT INTO n VALUES (new.i + 1); END;
    CREATE TABLE old(a);
    CREATE VIEW v AS SELECT a, "text" FROM old;
    CREATE VIRTUAL TABLE docs USING FTS5(body);
    CREATE TEMP TABLE mine AS SELECT * FROM word;
    VACUUM;
"""
# A repeated read takes the inline path.
LIKE = ["SELECT w FROM word WHERE w LIKE 'ab%' ORDER BY +w"] * 4
PROBES = [
    *LIKE,
    "SELECT w, \"text\" FROM mine WHERE w LIKE 'ab%'",
    'SELECT count(*), "text" FROM v',
    "INSERT INTO child VALUES ('orphan')",
    "INSERT INTO child SELECT w FROM word WHERE w LIKE 'AB%' ORDER BY w",
    "INSERT INTO n VALUES (1)",
    "ALTER TABLE old RENAME TO new",
    "SELECT sql FROM sqlite_master WHERE name = 'v'",
    "ALTER TABLE new RENAME TO old",
]
OWNER = (
    "import sys, quorumlite\nwith quorumlite.open(sys.argv[1]): print(flush=True); sys.stdin.read()"
)


@pytest.fixture(params=["owner", "client", "follower"])
def db(request: Any, tmp_path: Path, free_port: Callable[[], int]) -> Iterator[Any]:
    if request.param == "follower":
        first, second = (f"127.0.0.1:{free_port()}" for _ in range(2))
        options: Any = {"secret": "a secret that is long enough for a test", "timeout": HANG}
        with (
            quorumlite.open(tmp_path / "a", listen=first, **options),
            quorumlite.open(tmp_path / "b", listen=second, join=[first], **options) as node,
        ):
            yield dbapi2.connect(node, isolation_level=None, consistency="weak")
    elif request.param == "client":
        command = [sys.executable, "-c", OWNER, tmp_path]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
            assert owner.stdout
            owner.stdout.readline()
            with quorumlite.open(tmp_path) as node:
                assert not node.is_owner
                yield dbapi2.connect(node, isolation_level=None)
    else:
        with quorumlite.open(tmp_path) as node:
            yield dbapi2.connect(node, isolation_level=None)


def outcome(db: Any, sql: str) -> object:
    try:
        return db.execute(sql).fetchall()
    except (sqlite3.IntegrityError, dbapi2.IntegrityError):
        return "violation"


def test_settings_work_as_in_sqlite3(db: Any) -> None:
    steps = list(PROBES)
    for name in ("foreign_keys", "recursive_triggers", "case_sensitive_like", "legacy_alter_table"):
        on, off = f"PRAGMA {name} = ON", f"PRAGMA {name} = OFF"
        steps += [on, f"PRAGMA {name}", *PROBES, "BEGIN", *PROBES, off, *PROBES, "COMMIT", off]
        steps += [*LIKE, "SELECT * FROM child", "SELECT * FROM n"]
    with closing(db), closing(sqlite3.connect(":memory:", isolation_level=None)) as reference:
        db.executescript(SCHEMA)
        reference.executescript(SCHEMA)
        for number, sql in enumerate(steps):
            assert outcome(db, sql) == outcome(reference, sql), (number, sql)


def test_settings_do_not_affect_other_callers(node: quorumlite.Node) -> None:
    with closing(dbapi2.connect(node)) as db:
        db.executescript(f"{SCHEMA} PRAGMA case_sensitive_like = ON")
        for sql in LIKE:
            assert (len(db.execute(sql).fetchall()), len(node.query(sql))) == (1, 2)
            assert len(db.execute("PRAGMA table_info(v)").fetchall()) == 2
            with pytest.raises(quorumlite.Error, match="no such column"):
                node.query("PRAGMA table_info(v)")
            with db:
                db.execute('INSERT INTO child VALUES ("orphan")')
            with pytest.raises(quorumlite.IntegrityError):
                node.execute("INSERT INTO child VALUES ('orphan')")


def test_case_sensitive_like_cannot_corrupt_an_index(node: quorumlite.Node) -> None:
    index = "CREATE INDEX i ON t(v) WHERE v LIKE 'a%'"
    with closing(dbapi2.connect(node)) as db:
        db.execute("PRAGMA case_sensitive_like = ON")
        with pytest.raises(dbapi2.OperationalError, match="i stores results of LIKE"):
            db.execute(index)
        node.execute(index)
        with pytest.raises(dbapi2.OperationalError, match="i stores results of LIKE"):
            db.execute("INSERT INTO t(v) VALUES ('A')")


def test_setconfig_takes_effect_in_a_transaction(node: quorumlite.Node) -> None:
    with closing(dbapi2.connect(node, autocommit=False)) as db:
        db.execute("CREATE TABLE child(parent REFERENCES t)")
        for option, sql in [
            (dbapi2.SQLITE_DBCONFIG_ENABLE_FKEY, "INSERT INTO child VALUES (1)"),
            (dbapi2.SQLITE_DBCONFIG_DQS_DML, 'INSERT INTO t(v) VALUES ("text")'),
        ]:
            db.execute(sql)
            db.setconfig(option, not db.getconfig(option))
            with pytest.raises(dbapi2.DatabaseError):
                db.execute(sql)
        db.commit()
        with pytest.raises(dbapi2.NotSupportedError):
            db.setconfig(dbapi2.SQLITE_DBCONFIG_ENABLE_TRIGGER, False)
    assert node.query("SELECT v FROM t, child") == [("text",)]


def test_a_dump_of_the_sqlite_shell_runs_as_a_script() -> None:
    dump = Path(__file__).resolve().parents[2] / "core/tests/sql/dumps/shell_plain.sql"
    with closing(dbapi2.connect(":memory:")) as db:
        db.executescript(dump.read_text())
        assert db.execute("INSERT INTO parent(a) VALUES ('next')").lastrowid == 10
