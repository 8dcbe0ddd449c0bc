"""Connections of one node wait for the write lock, as they do in SQLite."""

import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from typing import Any

import pytest
import quorumlite
from conftest import HANG, RunPython, check
from quorumlite import dbapi2

Connect = Callable[..., dbapi2.Connection]
INSERT = "INSERT INTO t(v) VALUES (?)"


@pytest.fixture
def connect(node: quorumlite.Node) -> Iterator[Connect]:
    with ExitStack() as stack:

        def connect(timeout: float = HANG, **options: Any) -> dbapi2.Connection:
            connection = dbapi2.connect(node, timeout, check_same_thread=False, **options)
            return stack.enter_context(closing(connection))

        yield connect


def values(node: quorumlite.Node) -> list[Any]:
    return [v for (v,) in node.query("SELECT v FROM t ORDER BY id")]


def test_a_schema_change_with_nothing_to_do_is_never_busy(connect: Connect) -> None:
    holder, other = connect(), connect(timeout=0)
    holder.execute("CREATE INDEX i ON t(v)")
    holder.execute("BEGIN IMMEDIATE")
    other.execute("CREATE INDEX IF NOT EXISTS i ON t(v)")
    other.execute("DROP TABLE IF EXISTS missing")
    for sql in "CREATE INDEX IF NOT EXISTS j ON t(v)", "DROP INDEX IF EXISTS i":
        with pytest.raises(dbapi2.OperationalError, match="database is locked"):
            other.execute(sql)


def test_only_one_connection_begins_exclusively(node: quorumlite.Node, connect: Connect) -> None:
    first, second = connect(), connect(timeout=0.05)
    first.execute("BEGIN EXCLUSIVE")
    with pytest.raises(dbapi2.OperationalError, match="database is locked"):
        second.execute("BEGIN EXCLUSIVE")
    status = node.status()
    assert status.write_lock_holder == status.node_id
    assert not second.in_transaction
    first.commit()
    second.execute("BEGIN EXCLUSIVE")


def test_a_long_transaction_commits_beside_inserts(node: quorumlite.Node, connect: Connect) -> None:
    holder = connect()
    holder.execute("BEGIN IMMEDIATE")
    (count,) = holder.execute("SELECT count(*) FROM t").fetchone()
    with ThreadPoolExecutor(2) as pool:
        inserts = [
            pool.submit(connect(isolation_level=None).execute, INSERT, ["later"]) for _ in range(2)
        ]
        assert not wait(inserts, 0.3).done
        holder.execute(INSERT, [count])
        holder.commit()
        assert sorted(insert.result().lastrowid for insert in inserts) == [2, 3]
    assert values(node) == [0, "later", "later"]


def test_timeout_is_not_a_statement_deadline(node: quorumlite.Node, connect: Connect) -> None:
    with connect(timeout=0.01) as connection:
        connection.create_function("pause", 1, time.sleep, deterministic=True)
        connection.execute("INSERT INTO t(v) VALUES (pause(0.1))")
    assert values(node) == [None]


def test_threads_read_through_a_function(node: quorumlite.Node, connect: Connect) -> None:
    node.execute(INSERT, [0])

    def work(connection: dbapi2.Connection) -> None:
        connection.create_function("successor", 1, lambda n: n + 1)
        for _ in range(5):
            with connection:
                row = connection.execute(INSERT, [None]).lastrowid
                (n,) = connection.execute("SELECT successor(max(v)) FROM t").fetchone()
                connection.execute("UPDATE t SET v = ? WHERE id = ?", [n, row])

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(work, [connect() for _ in range(16)]))
    assert values(node) == list(range(81))


def test_a_single_write_may_repair_rows_that_were_stored_without_foreign_keys(
    node: quorumlite.Node, connect: Connect
) -> None:
    node.execute("CREATE TABLE child(parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    with connect() as connection:
        connection.execute("PRAGMA foreign_keys = OFF")
        connection.execute("INSERT INTO child VALUES (1), (1), (2), (2)")
    # SQLite counts one violation, and then three repairs.
    child, parent = "INSERT INTO child VALUES (?)", "INSERT INTO t(rowid) VALUES (?)"
    node.execute_batch([(child, [1]), (parent, [1])])
    node.execute(
        "CREATE TRIGGER repair AFTER INSERT ON child WHEN new.parent = 2 BEGIN "
        "INSERT INTO t(rowid) VALUES (2); END"
    )
    writes = [node.enqueue(child, [2]), node.enqueue(child, [3])]
    writes[0].wait()
    with pytest.raises(quorumlite.IntegrityError):
        writes[1].wait()
    assert len(node.query("SELECT * FROM child")) == 6


def test_a_deferred_violation_fails_only_its_transaction(
    node: quorumlite.Node, connect: Connect
) -> None:
    node.execute("CREATE TABLE child(parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)")

    def work(connection: dbapi2.Connection) -> None:
        connection.execute("PRAGMA foreign_keys = ON")
        for valid in (True, False, True, True, False, True):
            parent = connection.execute(INSERT, [valid]).lastrowid
            connection.execute("INSERT INTO child VALUES (?)", [parent if valid else -1])
            if valid:
                connection.commit()
                continue
            with pytest.raises(dbapi2.IntegrityError):
                connection.commit()
            assert connection.in_transaction
            connection.rollback()

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(work, [connect() for _ in range(16)]))
    assert values(node) == [1] * 64
    assert node.query("SELECT parent FROM child ORDER BY 1") == [(i + 1,) for i in range(64)]


def test_an_idle_session_loses_the_lock_to_a_connection(
    node: quorumlite.Node, connect: Connect
) -> None:
    with node.session(transaction_mode="immediate", idle_timeout=0.2) as idle:
        idle.execute("BEGIN")
        with connect(timeout=HANG / 2) as waiter:
            waiter.execute(INSERT, ["waiter"])
        with pytest.raises(quorumlite.BusyError):
            idle.execute(INSERT, ["idle"])
    assert values(node) == ["waiter"]


@pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="needs setitimer()")
def test_ctrl_c_ends_the_wait_of_a_session(run_python: RunPython) -> None:
    script = """
        import signal, quorumlite
        with quorumlite.open("n", timeout=3600) as node:
            node.execute("CREATE TABLE t(v)")
            holder, waiter = node.session(idle_timeout=3600), node.session()
            holder.execute("BEGIN")
            holder.execute("INSERT INTO t VALUES (1)")
            signal.signal(signal.SIGALRM, signal.default_int_handler)
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.2)
                waiter.execute("INSERT INTO t VALUES (2)")
            except KeyboardInterrupt:
                waiter.close()
            holder.execute("COMMIT")
            print(*map(tuple, node.query("SELECT v FROM t")))
    """
    assert check(run_python(script)) == "(1,)\n"
