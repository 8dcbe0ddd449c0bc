"""Drivers on a node that has lost its majority. The core tests when calls wait and when not."""

import asyncio
import sqlite3
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, find_free_port, until
from quorumlite import aio, dbapi2
from skips import import_or_skip

ENDLESS = 3600
STATEMENTS = ["SELECT * FROM t", "INSERT INTO t VALUES (1)"]


@pytest.fixture(scope="module")
def survivor(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory of the only node that runs, in a cluster with two voters."""
    root = tmp_path_factory.mktemp("outage")
    here, there = (f"127.0.0.1:{find_free_port()}" for _ in range(2))
    with quorumlite.open(
        root / "n1", listen=here, secret="a secret for tests", timeout=HANG
    ) as node:
        node.execute("CREATE TABLE t(v)")
        with quorumlite.open(
            root / "n2", node_id="n2", listen=there, join=[here], secret="a secret for tests"
        ):
            node.promote("n2")
        until(lambda: node.status().leader_id is None)
        yield root / "n1"


@pytest.mark.parametrize("sql", STATEMENTS)
def test_interrupt_ends_a_wait(survivor: Path, sql: str) -> None:
    connection = dbapi2.connect(survivor, node_timeout=ENDLESS, check_same_thread=False)
    with closing(connection), ThreadPoolExecutor() as pool:
        running = pool.submit(connection.execute, sql)
        while not wait([running], 0.3).done:
            connection.interrupt()
        with pytest.raises(sqlite3.OperationalError, match="interrupted"):
            running.result()


def test_another_process_is_interrupted_or_fails_at_once(
    survivor: Path, run_python: RunPython
) -> None:
    script = """
        import sqlite3, sys, threading, time
        from quorumlite import dbapi2

        def failure(connection):
            try:
                connection.execute("SELECT * FROM t")
            except sqlite3.OperationalError as error:
                return str(error)

        def keep_interrupting():
            while True:
                time.sleep(0.3)
                patient.interrupt()

        patient = dbapi2.connect(sys.argv[1], node_timeout=3600)
        threading.Thread(target=keep_interrupting, daemon=True).start()
        print(failure(patient))
        hasty = dbapi2.connect(sys.argv[1], node_timeout=3)
        print(*{failure(hasty) for _ in range(100)})
    """
    done = run_python(script, survivor)
    assert done.stdout == "interrupted\ndisk I/O error\n"
    assert "a majority of the voters" in done.stderr


@pytest.mark.parametrize("sql", STATEMENTS)
def test_closing_does_not_wait_for_a_cancelled_statement(survivor: Path, sql: str) -> None:
    import_or_skip("aiosqlite")

    async def use() -> None:
        async with aio.connect(survivor, node_timeout=ENDLESS) as connection:
            await connection.execute(sql)

    with pytest.raises(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(use(), 1))


@pytest.mark.parametrize("sql", STATEMENTS)
def test_a_timeout_ends_a_statement_of_sqlalchemy(survivor: Path, sql: str) -> None:
    asyncio_ = import_or_skip("sqlalchemy.ext.asyncio")

    async def main() -> None:
        url = f"sqlite+quorumlite:///{survivor}"
        engine = asyncio_.create_async_engine(url, connect_args={"node_timeout": ENDLESS})
        async with engine.connect() as connection:
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(connection.exec_driver_sql(sql), 1)
            assert connection.invalidated
        await engine.dispose()

    asyncio.run(main())


@pytest.mark.parametrize("consistency", ["session", "acknowledged"])
def test_a_timeout_ends_a_native_transaction(survivor: Path, consistency: str) -> None:
    async def use() -> None:
        async with (
            aio.open(survivor, timeout=ENDLESS) as node,
            node.transaction(mode="immediate", consistency=consistency) as transaction,
        ):
            await transaction.execute(STATEMENTS[1])

    with pytest.raises(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(use(), 1))


@pytest.mark.skipif(sys.platform == "win32", reason="it needs SIGINT")
def test_ctrl_c_ends_a_read(survivor: Path, run_python: RunPython) -> None:
    script = """
        import os, signal, sys, threading
        from quorumlite import dbapi2

        signal.signal(signal.SIGINT, signal.default_int_handler)  # it may be ignored
        connection = dbapi2.connect(sys.argv[1], node_timeout=3600)
        timer = threading.Timer(1, os.kill, [os.getpid(), signal.SIGINT])
        try:
            try:
                timer.start()
                connection.execute("SELECT * FROM t")
            finally:
                timer.join()
        except KeyboardInterrupt:
            print("interrupted")
    """
    done = run_python(script, survivor)
    assert (done.returncode, done.stdout) == (0, "interrupted\n"), done.stderr
