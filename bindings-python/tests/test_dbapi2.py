"""`quorumlite.dbapi2` beyond `sqlite3`'s own tests, which `make python-suites` runs."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import sys
import threading
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
import quorumlite
from conftest import RunPython, check
from quorumlite import dbapi2


@pytest.fixture
def connection(node: quorumlite.Node) -> Iterator[dbapi2.Connection]:
    connection = dbapi2.connect(node)
    yield connection
    connection.close()


def test_the_module_has_the_names_of_sqlite3() -> None:
    theirs = {name for name in dir(sqlite3) if not name.startswith("_")}
    # Imported modules, and names removed in later versions.
    theirs -= {"collections", "datetime", "time", "dump", "OptimizedUnicode", "enable_shared_cache"}
    assert theirs - set(dir(dbapi2)) == set()
    for name in theirs:
        if name.startswith("SQLITE_"):
            assert getattr(dbapi2, name) == getattr(sqlite3, name), name


def test_sqlite_version_is_the_bundled_one(node: quorumlite.Node) -> None:
    assert node.status().sqlite_version == dbapi2.sqlite_version
    assert dbapi2.sqlite_version_info > (3, 50)


def test_module_is_imported_lazily(run_python: RunPython) -> None:
    script = "import sys, quorumlite; print('quorumlite.dbapi2' in sys.modules)"
    assert check(run_python(script)) == "False\n"


def test_a_url_names_a_directory_and_its_options(tmp_path: Path) -> None:
    url = f"quorumlite://{tmp_path}/a%20b?node_id=n7&check_interval=9.5"
    connection = dbapi2.connect(url)
    connection.close()
    with quorumlite.open(tmp_path / "a b") as node:
        assert node.status().node_id == "n7"
    for wrong, message in (
        ("quorumlite://host/data", "a local directory"),
        ("quorumlite:///data?secret=hidden&voters=x", "voters in the URL must be a number"),
        ("quorumlite:///data?secret=hidden&lisen=a:1", "no option lisen"),
        ("quorumlite:///data?secret=hidden&secret=b", "more than once"),
        ("quorumlite:///data?idle_timeout=hidden", "idle_timeout in the URL must be a number"),
        ("quorumlite:///data?secret=a#hidden", "%23"),
    ):
        with pytest.raises(quorumlite.Error, match=message) as caught:
            dbapi2.connect(wrong)
        assert "hidden" not in str(caught.value)


def test_a_borrowed_node_stays_open(node: quorumlite.Node) -> None:
    dbapi2.connect(node).close()
    assert not node.closed
    with pytest.raises(TypeError, match="omit listen"):
        dbapi2.connect(node, listen="127.0.0.1:1")


def test_a_conflict_is_a_retryable_operational_error(node: quorumlite.Node) -> None:
    first, second = dbapi2.connect(node), dbapi2.connect(node)
    first.execute("INSERT INTO t VALUES (1, 0)")
    first.commit()
    for connection in (first, second):
        (value,) = connection.execute("BEGIN").execute("SELECT v FROM t").fetchone()
    first.execute("UPDATE t SET v = ?", [value + 1])
    first.commit()
    with pytest.raises(dbapi2.OperationalError, match="database is locked") as caught, second:
        second.execute("UPDATE t SET v = ?", [value + 1])
    assert isinstance(caught.value, quorumlite.ConflictError)
    assert caught.value.sqlite_errorname == "SQLITE_BUSY_SNAPSHOT"
    assert caught.value.sqlite_errorcode == 517
    assert not second.in_transaction
    assert second.execute("SELECT v FROM t").fetchone() == (1,)
    first.close()
    second.close()


def test_optimistic_inserts_conflict_only_if_rowids_were_read(node: quorumlite.Node) -> None:
    first, second = (dbapi2.connect(node, transaction_mode="optimistic") for _ in range(2))
    cursors = [c.execute("INSERT INTO t(v) VALUES ('x')") for c in (first, second)]
    first.commit()
    second.commit()
    assert [cursor.lastrowid for cursor in cursors] == [1, 2]
    cursors = [c.execute("INSERT INTO t(v) VALUES ('x')") for c in (first, second)]
    assert cursors[1].lastrowid == 3
    first.commit()
    with pytest.raises(quorumlite.ConflictError):
        second.commit()
    first.close()
    second.close()


def test_exceptions_are_those_of_sqlite3(connection: dbapi2.Connection) -> None:
    theirs = sqlite3.connect(":memory:")
    theirs.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    for sql in (
        "SELECT * FROM nowhere",
        "SELEC 1",
        "COMMIT",
        "INSERT INTO t(id) VALUES ('x')",
        "INSERT INTO t(id) VALUES (7), (7)",
        "SELECT 1; SELECT 2",
        "SELECT ?",
    ):
        with pytest.raises(sqlite3.Error) as expected:
            theirs.execute(sql)
        with pytest.raises(dbapi2.Error) as caught:
            connection.execute(sql)
        assert type(caught.value).__name__ == type(expected.value).__name__, sql
        assert str(caught.value) == str(expected.value)
        if sys.version_info >= (3, 11):
            name = getattr(expected.value, "sqlite_errorname", None)
            assert getattr(caught.value, "sqlite_errorname", None) == name
    theirs.close()


def test_executemany_keeps_rows_before_an_error(connection: dbapi2.Connection) -> None:
    with pytest.raises(dbapi2.IntegrityError):
        connection.executemany("INSERT INTO t(id) VALUES (?)", [(1,), (2,), (1,), (3,)])
    assert connection.in_transaction
    assert connection.execute("SELECT count(*) FROM t").fetchone() == (2,)


def test_executemany_beyond_the_write_size_limit(node: quorumlite.Node) -> None:
    connection = dbapi2.connect(node, isolation_level=None)
    cursor = connection.executemany("INSERT INTO t(v) VALUES (?)", [[b"x" * 2**20]] * 17)
    assert cursor.rowcount == 17
    connection.close()


def test_a_dump_can_be_loaded(connection: dbapi2.Connection) -> None:
    # By name the child comes first.
    connection.executescript("""
        CREATE TABLE parent(id INTEGER PRIMARY KEY);
        CREATE TABLE child(id REFERENCES parent);
        INSERT INTO parent VALUES (1);
        INSERT INTO child VALUES (1);
    """)
    with dbapi2.connect(":memory:") as copy:
        copy.execute("PRAGMA foreign_keys = ON")
        copy.executescript("\n".join(connection.iterdump()))
        assert copy.execute("SELECT * FROM child").fetchall() == [(1,)]
    copy.close()


def test_another_thread_interrupts_a_statement(node: quorumlite.Node) -> None:
    connection = dbapi2.connect(node)
    endless = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT max(n) FROM c"
    done = threading.Event()

    def interrupt() -> None:
        # It may not run yet.
        while not done.wait(0.01):
            connection.interrupt()

    thread = threading.Thread(target=interrupt)
    thread.start()
    try:
        with pytest.raises(dbapi2.OperationalError, match="interrupted") as caught:
            connection.execute(endless)
    finally:
        done.set()
        thread.join()
    assert caught.value.sqlite_errorname == "SQLITE_INTERRUPT"
    assert connection.execute("SELECT 1").fetchone() == (1,)
    connection.close()


def test_a_blob_is_written_in_parts(connection: dbapi2.Connection) -> None:
    connection.execute("INSERT INTO t VALUES (1, ?)", [bytes(range(250, 256)) * 3])
    with connection.blobopen("t", "v", 1) as blob:
        blob.seek(1)
        blob.write(b"\0\xff")
        blob[-1] = 7
        assert blob[:4] == b"\xfa\0\xff\xfd"
    expected = b"\xfa\0\xff\xfd\xfe\xff" + bytes(range(250, 256)) + b"\xfa\xfb\xfc\xfd\xfe\x07"
    assert connection.execute("SELECT v FROM t").fetchone() == (expected,)


def test_with_autocommit_off_a_transaction_is_always_open(node: quorumlite.Node) -> None:
    connection = dbapi2.connect(node, autocommit=False)
    assert connection.in_transaction
    connection.execute("INSERT INTO t VALUES (1, 1)")
    with pytest.raises(dbapi2.IntegrityError):
        connection.execute("INSERT OR ROLLBACK INTO t VALUES (1, 1)")
    assert not connection.in_transaction
    connection.execute("INSERT INTO t VALUES (2, 2)")
    assert connection.in_transaction
    connection.commit()
    assert connection.in_transaction
    assert [row[:] for row in node.query("SELECT id FROM t")] == [(2,)]
    connection.close()


def test_a_dropped_connection_releases_its_node(tmp_path: Path) -> None:
    connection = dbapi2.connect(tmp_path / "node")
    connection.execute("SELECT :a", {"a": 1}).fetchall()
    gone = weakref.ref(connection)
    with pytest.warns(ResourceWarning, match="unclosed"):
        del connection
    assert gone() is None


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs os.fork()")
def test_a_child_closes_the_connections_of_its_parent(run_python: RunPython) -> None:
    script = """
        import os, quorumlite
        from quorumlite import dbapi2
        connections = [dbapi2.connect("data", autocommit=autocommit) for autocommit in (-1, False)]
        if os.fork() == 0:
            try:
                # It is in a transaction, so it cannot reconnect.
                connections[1].execute("SELECT 1")
            except quorumlite.InterfaceError as e:
                print(e.code, flush=True)
            for connection in connections:
                connection.close()
            os._exit(0)
        print(os.wait()[1], connections[0].execute("SELECT 1").fetchone())
        for connection in connections:
            connection.close()
    """
    assert check(run_python(script)) == "FORKED\n0 (1,)\n"


def test_a_commit_that_failed_does_not_succeed_the_second_time(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path / "node") as node:
        first, second = (dbapi2.connect(node, transaction_mode="optimistic") for _ in range(2))
        first.execute("CREATE TABLE t(v)")
        first.execute("INSERT INTO t VALUES (1)")
        first.commit()
        for connection in (first, second):
            assert connection.execute("UPDATE t SET v = v + 1 RETURNING v").fetchall() == [(2,)]
        first.commit()
        with pytest.raises(dbapi2.OperationalError):
            second.commit()
        # As a loop that tries again after "database is locked" would do.
        for again in (second.commit, lambda: second.execute("END")):
            with pytest.raises(quorumlite.ConflictError):
                again()
        # The connection is usable without a rollback.
        assert second.execute("SELECT v FROM t").fetchall() == [(2,)]
        second.execute("UPDATE t SET v = v + 1")
        second.commit()
        assert first.execute("SELECT v FROM t").fetchall() == [(3,)]


def test_failed_commit_without_isolation_level(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path / "node") as node:
        first = dbapi2.connect(node, isolation_level=None)
        second = dbapi2.connect(node, isolation_level=None)
        first.executescript("CREATE TABLE t(v); INSERT INTO t VALUES (1)")
        second.execute("BEGIN CONCURRENT")
        second.execute("UPDATE t SET v = v + 1 RETURNING v").fetchall()
        first.execute("UPDATE t SET v = 5")
        with pytest.raises(dbapi2.OperationalError):
            second.execute("COMMIT")
        # In SQLite the transaction would still be open, and this would end it.
        second.execute("ROLLBACK")
        second.execute("INSERT INTO t VALUES (6)")
        assert first.execute("SELECT v FROM t").fetchall() == [(5,), (6,)]


def test_threads_share_a_connection(tmp_path: Path) -> None:
    connection = dbapi2.connect(tmp_path / "node", check_same_thread=False)
    connection.execute("CREATE TABLE t(v)")

    def write(worker: int) -> None:
        for i in range(20):
            connection.execute(f"INSERT INTO t VALUES ({worker * 100 + i})")
            connection.commit()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, range(4)))
    connection.commit()
    assert connection.execute("SELECT count(DISTINCT v), count(*) FROM t").fetchone() == (80, 80)
    connection.close()


def test_unusual_statement_prefixes(connection: dbapi2.Connection) -> None:
    connection.executescript("\ufeffCREATE TABLE odd(v); INSERT INTO odd VALUES (1)")
    connection.execute("\ufeff-- x\nINSERT INTO odd VALUES (2)")
    assert connection.execute("SELECT count(*) FROM odd").fetchone() == (2,)
    with pytest.raises(dbapi2.OperationalError, match="syntax error"):
        connection.execute("(SELECT 1)")


def test_rows_before_a_bad_one_are_written(connection: dbapi2.Connection) -> None:
    connection.execute("CREATE TABLE n(v)")
    for bad, error in ((2**63, OverflowError), (object(), dbapi2.ProgrammingError)):
        with pytest.raises(error):
            connection.executemany("INSERT INTO n VALUES (?)", [(3,), (bad,), (4,)])
    assert connection.execute("SELECT v FROM n").fetchall() == [(3,), (3,)]


def test_a_closed_cursor_keeps_its_rowcount(
    connection: dbapi2.Connection,
) -> None:
    cursor = connection.execute("CREATE TABLE closed(a)")
    cursor.executemany("INSERT INTO closed VALUES (?)", [(1,), (2,)])
    cursor.close()
    assert cursor.rowcount == 2


def test_a_conflict_requires_a_full_retry(node: quorumlite.Node) -> None:
    node.execute("CREATE TABLE again(n)")
    node.execute("INSERT INTO again VALUES (0)")
    with contextlib.closing(dbapi2.connect(node)) as connection:
        attempts = 0
        while True:
            attempts += 1
            connection.execute("BEGIN CONCURRENT")
            (n,) = connection.execute("SELECT n FROM again").fetchone()
            connection.execute("UPDATE again SET n = ?", (n + 1,))
            if attempts == 1:
                node.execute("UPDATE again SET n = 10")
            try:
                connection.commit()
                break
            except dbapi2.OperationalError:
                connection.rollback()
        assert attempts == 2
    assert node.query("SELECT n FROM again")[0][0] == 11


def test_the_rest_of_an_interrupted_transaction_is_not_committed(node: quorumlite.Node) -> None:
    endless = (
        "INSERT INTO t(v) WITH RECURSIVE n(i) AS (SELECT ? UNION ALL SELECT i + 1 FROM n)"
        " SELECT max(i) FROM n"
    )
    connection = dbapi2.connect(node, isolation_level=None, check_same_thread=False)
    with contextlib.closing(connection), ThreadPoolExecutor(1) as pool:
        connection.executescript("BEGIN; INSERT INTO t(v) VALUES ('first'); SAVEPOINT s")
        running = pool.submit(connection.executemany, endless, [(1,), (2,)])
        while not wait([running], 0.05).done:
            connection.interrupt()
        assert isinstance(running.exception(), dbapi2.OperationalError)
        for sql in ("SELECT 1", "ROLLBACK TO s", "INSERT INTO t(v) VALUES ('second')", "COMMIT"):
            with pytest.raises(dbapi2.DatabaseError):
                connection.execute(sql)
        assert connection.execute("SELECT v FROM t").fetchall() == []


@pytest.mark.parametrize(
    "text",
    [
        "",
        ";",
        "-- x",
        "SELECT 1",
        "SELECT ';'; -- x",
        "SELECT 1; /* x",
        "SELECT 1; /* x */",
        "SELECT 1; SELECT 'a;",
        "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1;",
        "EXPLAIN CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1;",
        "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1; END;",
    ],
)
def test_complete_statement_agrees_with_sqlite(text: str) -> None:
    assert dbapi2.complete_statement(text) == sqlite3.complete_statement(text)


def test_getlimit_reports_the_enforced_limits(connection: dbapi2.Connection) -> None:
    for category, query in (
        (dbapi2.SQLITE_LIMIT_VARIABLE_NUMBER, "SELECT 1 IN ({})"),
        (dbapi2.SQLITE_LIMIT_COLUMN, "SELECT {}"),
    ):
        limit = connection.getlimit(category)
        connection.execute(query.format(",".join("?" * limit)), [1] * limit)
        with pytest.raises(dbapi2.OperationalError, match="too many"):
            connection.execute(query.format(",".join("?" * (limit + 1))), [1] * (limit + 1))
    for name in dir(dbapi2):
        if name.startswith("SQLITE_LIMIT_"):
            assert connection.getlimit(getattr(dbapi2, name)) >= 0
    with pytest.raises(dbapi2.ProgrammingError, match="out of bounds"):
        connection.getlimit(1111)
