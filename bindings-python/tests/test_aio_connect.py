"""`aio.connect` beyond aiosqlite's own tests, which `make python-suites` runs."""

from __future__ import annotations

import asyncio
import os
import threading
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check
from quorumlite import aio, dbapi2

ENDLESS = "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s) SELECT count(*) FROM s"


def test_module_replaces_aiosqlite() -> None:
    # Those that aiosqlite 0.22 lists, but for its version.
    names = """paramstyle register_adapter register_converter sqlite_version sqlite_version_info
        connect Connection Cursor Row Warning Error DatabaseError IntegrityError ProgrammingError
        OperationalError NotSupportedError"""
    for name in names.split():
        assert getattr(aio, name) is getattr(dbapi2, name) or name in aio.__all__, name
    with pytest.raises(AttributeError, match="no attribute 'nonsense'"):
        _ = aio.nonsense  # type: ignore[attr-defined]


def test_module_is_imported_lazily(run_python: RunPython) -> None:
    script = "import sys, quorumlite.aio; print('quorumlite.dbapi2' in sys.modules)"
    assert check(run_python(script)) == "False\n"


def test_connections_share_a_node_that_is_open(tmp_path: Path) -> None:
    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            async with aio.connect(node) as first, aio.connect(node) as second:
                await first.execute("CREATE TABLE t(a)")
                assert await first.execute_insert("INSERT INTO t VALUES (?)", [7]) == (1,)
                await first.commit()
                assert await second.execute_fetchall("SELECT a FROM t") == [(7,)]
            assert not node.closed
            with pytest.raises(TypeError, match="already open"):
                await aio.connect(node, node_id="n2")

    asyncio.run(main())


def test_a_connection_may_be_opened_twice_and_closed_before(tmp_path: Path) -> None:
    async def main() -> None:
        db = aio.connect(tmp_path / "n")
        with pytest.raises(ValueError, match="no active connection"):
            await db.commit()
        assert await asyncio.gather(db, db) == [db, db]
        async with db:
            assert await db.execute_fetchall("SELECT 1") == [(1,)]
        for call in (db.commit(), db.execute("SELECT 1"), db):
            with pytest.raises(ValueError, match="closed|no active") as e:
                await call
            assert isinstance(e.value, quorumlite.ProgrammingError)
            assert e.value.code == "CLOSED"
        unused = aio.connect(tmp_path / "unused")
        await unused.close()
        assert not (tmp_path / "unused").exists()

    asyncio.run(main())


def test_a_request_is_a_coroutine(tmp_path: Path) -> None:
    async def main() -> None:
        async with aio.connect(tmp_path / "n") as db:
            task = asyncio.create_task(db.execute("SELECT 1"))
            assert await (await task).fetchall() == [(1,)]
            async with db.execute("SELECT 2") as cursor:
                assert [row async for row in cursor] == [(2,)]
            with pytest.raises(quorumlite.ProgrammingError, match="closed cursor"):
                await cursor.fetchone()
            async with db.execute_fetchall("SELECT 3") as rows:
                assert rows == [(3,)]

    asyncio.run(main())


def test_async_for_fetches_in_chunks(tmp_path: Path) -> None:
    async def main() -> None:
        async with aio.connect(tmp_path / "n", iter_chunk_size=2) as db:
            cursor = await db.execute("VALUES (1), (2), (3), (4), (5)")
            seen = []
            async for (value,) in cursor:
                seen.append(value)
                if value == 3:
                    break
            assert seen == [1, 2, 3]
            # The fourth came with the third.
            assert await cursor.fetchall() == [(5,)]

    asyncio.run(main())


def test_cancellation_stops_running_and_queued_reads(tmp_path: Path) -> None:
    async def main() -> None:
        async with aio.connect(tmp_path / "n") as db:
            began = threading.Event()
            await db.set_trace_callback(lambda _: began.set())
            runs = asyncio.create_task(db.execute(ENDLESS))
            waits = asyncio.create_task(db.execute_fetchall(ENDLESS))
            assert await asyncio.to_thread(began.wait, HANG)
            for task in (runs, waits):
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
            assert await db.execute_fetchall("SELECT 1") == [(1,)]

    asyncio.run(main())


def test_cancelling_leaves_a_transaction_as_it_was(tmp_path: Path) -> None:
    async def main() -> None:
        async with aio.connect(tmp_path / "n") as db:
            await db.execute("CREATE TABLE t(a)")
            begun, go_on = threading.Event(), threading.Event()

            def wait(_: str) -> None:
                begun.set()
                go_on.wait(HANG)

            await db.execute("INSERT INTO t VALUES (1)")
            await db.set_trace_callback(wait)
            for sql in ("INSERT INTO t VALUES (2)", "SELECT count(*) FROM t"):
                begun.clear()
                go_on.clear()
                task = asyncio.create_task(db.execute(sql))
                assert await asyncio.to_thread(begun.wait, HANG)
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
                go_on.set()
            await db.commit()
            assert await db.execute_fetchall("SELECT a FROM t") == [(1,), (2,)]

    asyncio.run(main())


def test_a_cancelled_connect_leaves_nothing_open(tmp_path: Path) -> None:
    opened: list[dbapi2.Connection] = []
    begun, go_on = threading.Event(), threading.Event()

    def connector() -> dbapi2.Connection:
        begun.set()
        go_on.wait(HANG)
        opened.append(dbapi2.connect(tmp_path / "n"))
        return opened[0]

    async def main() -> None:
        db = aio.Connection(connector)
        task = asyncio.ensure_future(db)
        assert await asyncio.to_thread(begun.wait, HANG)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        go_on.set()
        await db.close()
        with pytest.raises(dbapi2.ProgrammingError, match="closed database"):
            opened[0].commit()

    asyncio.run(main())


def test_interrupt_stops_the_running_statement(tmp_path: Path) -> None:
    async def main() -> None:
        async with aio.connect(tmp_path / "n") as db:
            task = asyncio.create_task(db.execute(ENDLESS))
            while not task.done():
                await db.interrupt()
                await asyncio.sleep(0.01)
            with pytest.raises(aio.OperationalError, match="interrupted"):
                await task

    asyncio.run(main())


def test_a_statement_does_not_block_the_loop(tmp_path: Path) -> None:
    """The properties, too, wait for none."""

    async def main() -> None:
        async with aio.connect(tmp_path / "n") as db:
            task = asyncio.create_task(db.execute(ENDLESS))
            await asyncio.sleep(0)
            assert (db.in_transaction, db.total_changes, db.isolation_level) == (False, 0, "")
            assert not task.done()
            task.cancel()

    asyncio.run(main())


def test_in_trio(tmp_path: Path) -> None:
    trio = pytest.importorskip("trio", reason="install the dev extra")

    async def main() -> None:
        async with aio.connect(tmp_path / "n") as db:
            await db.executescript("CREATE TABLE t(a); INSERT INTO t VALUES (1);")
            with trio.move_on_after(0.01) as scope:
                await db.execute(ENDLESS)
            assert scope.cancelled_caught
            async with db.execute("SELECT a FROM t") as cursor:
                assert [row async for row in cursor] == [(1,)]
            with pytest.raises(aio.IntegrityError):
                await db.executescript("CREATE TABLE u(a UNIQUE); INSERT INTO u VALUES (1), (1);")

    trio.run(main)


def test_exit_with_an_open_connection(run_python: RunPython) -> None:
    done = run_python(
        """
        import asyncio
        from quorumlite import aio

        async def main():
            global db
            db = await aio.connect("n")
            await db.execute("CREATE TABLE t(a)")
            print("there")

        asyncio.run(main())
        """,
        options=("-W", "ignore"),
    )
    assert check(done) == "there\n"


def test_a_connection_that_was_forgotten_is_closed(tmp_path: Path) -> None:
    inner = dbapi2.connect(tmp_path / "n", check_same_thread=False)

    async def main() -> None:
        db = await aio.Connection(lambda: inner)
        thread = db._tx._thread
        assert thread is not None
        with pytest.warns(ResourceWarning, match="deleted before being closed"):
            del db
        await asyncio.to_thread(thread.join, HANG)

    asyncio.run(main())
    with pytest.raises(dbapi2.ProgrammingError, match="closed database"):
        inner.commit()


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")
def test_use_after_fork_raises(run_python: RunPython) -> None:
    done = run_python(
        """
        import asyncio, os
        import quorumlite
        from quorumlite import aio

        async def child(db):
            async with db:
                try:
                    await db.execute("SELECT 1")
                except quorumlite.InterfaceError as e:
                    return e.code

        async def main():
            return await aio.connect("n")

        db = asyncio.run(main())
        pid = os.fork()
        if pid == 0:
            print(asyncio.run(child(db)), flush=True)
            os._exit(0)
        os.waitpid(pid, 0)
        print(asyncio.run(db.execute_fetchall("SELECT 1")))
        asyncio.run(db.close())
        """,
        options=("-W", "ignore::DeprecationWarning"),
    )
    assert check(done) == "FORKED\n[(1,)]\n"
