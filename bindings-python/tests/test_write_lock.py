"""Connections of one node wait for the write lock, as they do in SQLite."""

from __future__ import annotations

import asyncio
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, RunPython, check
from quorumlite import aio, dbapi2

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
    with pytest.raises(dbapi2.OperationalError, match="database is locked") as caught:
        second.execute("BEGIN EXCLUSIVE")
    assert caught.value.sqlite_errorname == "SQLITE_BUSY"
    status = node.status()
    assert status.write_lock_holder == status.node_id
    assert str(caught.value) == "database is locked"
    assert status.node_id in vars(caught.value)["__notes__"][0]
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


def test_a_url_sets_the_mode_and_idle_timeout(
    node: quorumlite.Node, connect: Connect, tmp_path: Path
) -> None:
    url = f"quorumlite:{tmp_path}/node?transaction_mode=immediate&idle_timeout=0.2"
    with closing(dbapi2.connect(url)) as idle:
        idle.execute("BEGIN")
        with connect(timeout=HANG / 2) as waiter:
            waiter.execute(INSERT, ["waiter"])
        for call in (lambda: idle.execute(INSERT, ["idle"]), idle.commit):
            with pytest.raises(dbapi2.OperationalError) as caught:
                call()
            assert caught.value.code == "BUSY_WRITE_LOCK_LOST"
        assert idle.execute("SELECT v FROM t").fetchall() == [("waiter",)]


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


def test_interrupt_ends_the_wait(node: quorumlite.Node, connect: Connect) -> None:
    holder, waiter = connect(), connect()
    holder.execute(INSERT, ["holder"])
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(waiter.execute, INSERT, ["interrupted"])
        while not wait([waiting], 0.05).done:
            waiter.interrupt()
        with pytest.raises(dbapi2.OperationalError, match="interrupted"):
            waiting.result()
    holder.commit()
    with waiter:
        waiter.execute(INSERT, ["again"])
    assert values(node) == ["holder", "again"]


@pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="needs setitimer()")
def test_ctrl_c_ends_the_wait(run_python: RunPython) -> None:
    script = """
        import signal
        from quorumlite import dbapi2
        holder, waiter = dbapi2.connect("n", idle_timeout=3600), dbapi2.connect("n", 3600)
        holder.executescript("CREATE TABLE t(v); BEGIN; INSERT INTO t VALUES (1)")
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            waiter.execute("INSERT INTO t VALUES (2)")
        except KeyboardInterrupt:
            holder.commit()
        with waiter:
            waiter.execute("INSERT INTO t VALUES (3)")
        print(holder.execute("SELECT v FROM t").fetchall())
    """
    assert check(run_python(script)) == "[(1,), (3,)]\n"


def test_more_tasks_wait_than_an_executor_has_threads(node: quorumlite.Node) -> None:
    async def work() -> None:
        async with aio.connect(node, timeout=HANG) as db:
            await db.execute("BEGIN IMMEDIATE")
            [(count,)] = await db.execute_fetchall("SELECT count(*) FROM t")
            await db.execute(INSERT, [count])
            await db.commit()

    async def main() -> None:
        await asyncio.gather(*(work() for _ in range(40)))

    asyncio.run(main())
    assert values(node) == list(range(40))


@pytest.mark.parametrize("sql", ["BEGIN IMMEDIATE", "INSERT INTO t(v) VALUES ('cancelled')"])
def test_cancelling_a_task_ends_the_wait(node: quorumlite.Node, connect: Connect, sql: str) -> None:
    holder = connect()
    holder.execute(INSERT, ["holder"])

    async def main() -> None:
        async with aio.connect(node, timeout=HANG) as db:
            began = threading.Event()
            await db.set_trace_callback(lambda _: began.set())
            task = asyncio.create_task(db.execute(sql))
            assert await asyncio.to_thread(began.wait, HANG)
            task.cancel()
            assert await asyncio.wait_for(db.execute_fetchall("SELECT v FROM t"), HANG / 2) == []
            holder.commit()
            await db.execute(INSERT, ["again"])
            await db.commit()

    asyncio.run(main())
    assert values(node) == ["holder", "again"]


def test_rollback_ends_an_interrupted_transaction_in_autocommit_mode(
    node: quorumlite.Node, connect: Connect
) -> None:
    holder, waiter = connect(), connect(autocommit=True)
    holder.execute(INSERT, ["holder"])
    waiter.execute("BEGIN")
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(waiter.execute, INSERT, ["interrupted"])
        while not wait([running], 0.05).done:
            waiter.interrupt()
    holder.commit()
    with pytest.raises(dbapi2.DatabaseError):
        waiter.execute(INSERT, ["reports the rollback"])
    with pytest.raises(dbapi2.ProgrammingError, match="call rollback"):
        waiter.execute(INSERT, ["refused"])
    waiter.rollback()
    waiter.execute(INSERT, ["later"])
    assert values(node) == ["holder", "later"]
