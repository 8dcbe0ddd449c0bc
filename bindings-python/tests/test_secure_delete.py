"""A new device receives no row that was deleted before, whoever has deleted it."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import quorumlite
import quorumlite.dbapi2
from conftest import HANG, Fleet

MARKER = "deleted before the token"
DELETE = "DELETE FROM t WHERE id % 10"


def in_session(server: quorumlite.Node) -> None:
    with server.session() as session:
        session.execute(DELETE)


def in_driver(server: quorumlite.Node) -> None:
    with contextlib.closing(quorumlite.dbapi2.connect(server)) as connection, connection:
        connection.execute(DELETE)


WAYS: dict[str, Callable[[quorumlite.Node], object]] = {
    "single write": lambda server: server.execute(DELETE),
    "transaction": lambda server: server.run_in_transaction(lambda it: it.execute(DELETE)),
    "script": lambda server: server.execute_script(f"{DELETE}; SELECT 1"),
    "migration": lambda server: server.migrate([quorumlite.Migration(1, "drop", "DROP TABLE t")]),
    "session": in_session,
    "driver": in_driver,
}


@pytest.mark.parametrize("way", WAYS)
def test_a_new_device_receives_no_deleted_row(fleet: Fleet, way: str) -> None:
    rows = [[key, MARKER * (key % 300) if key % 10 else "kept"] for key in range(1, 400)]
    fleet.server.execute_many("INSERT INTO t VALUES (?, ?)", rows)
    WAYS[way](fleet.server)
    fleet.device(token=fleet.server.issue_token("ann.phone")).close()
    files = [path for path in (fleet.dir / "device").rglob("*") if path.is_file()]
    assert [path.name for path in files if MARKER.encode() in path.read_bytes()] == []


@pytest.mark.parametrize("first", ["SELECT * FROM t", "PRAGMA secure_delete = OFF"])
def test_the_application_can_turn_it_off(node: quorumlite.Node, first: str) -> None:
    with contextlib.closing(quorumlite.dbapi2.connect(node)) as connection:
        connection.execute(first)
        connection.execute("PRAGMA secure_delete = OFF")
        connection.execute("SELECT * FROM t")
        assert connection.execute("PRAGMA secure_delete").fetchone() == (0,)


def test_it_is_the_default_under_run_also_for_an_attached_database(tmp_path: Path) -> None:
    script = """if True:
        import sqlite3
        direct = sqlite3.connect("app.db")
        direct.executescript("CREATE TABLE t(v); INSERT INTO t VALUES (1), (2)")
        other = sqlite3.connect(":memory:")
        other.executescript("ATTACH 'app.db' AS app; DELETE FROM t WHERE v = 1")
        print(*direct.execute("PRAGMA secure_delete"), *other.execute("PRAGMA app.secure_delete"))
    """
    run = [sys.executable, "-m", "quorumlite", "run", "--database", "app.db", "--"]
    done = subprocess.run(
        [*run, sys.executable, "-c", script],
        cwd=tmp_path,
        env={**os.environ, "XDG_CACHE_HOME": str(tmp_path / "cache")},
        capture_output=True,
        text=True,
        timeout=HANG,
        check=False,
    )
    assert done.stdout == "(1,) (1,)\n", done.stderr
