"""SQL runs on the thread that calls, below that thread's signal handlers and beside its tasks."""

import asyncio
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, check
from quorumlite import aio

ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"

needs_timers = pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="needs setitimer()")


@contextmanager
def soon(handler: Callable[..., Any]) -> Iterator[None]:
    """Send a signal after the block's first call has begun."""
    before = signal.signal(signal.SIGALRM, handler)
    signal.setitimer(signal.ITIMER_REAL, 0.3)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


@needs_timers
def test_ctrl_c_rolls_the_transaction_of_a_statement_back(node: quorumlite.Node) -> None:
    tx = node.transaction(timeout=HANG)
    tx.execute("INSERT INTO t VALUES (1, 'lost')")
    with soon(signal.default_int_handler), pytest.raises(KeyboardInterrupt):
        tx.query(ENDLESS)
    with pytest.raises(quorumlite.Error) as e:
        tx.commit()
    assert e.value.code == "CANCELLED"
    node.execute("INSERT INTO t VALUES (2, 'kept')")
    assert node.query("SELECT v FROM t") == [("kept",)]


@needs_timers
def test_ctrl_c_ends_a_write_that_waits_for_the_lock(node: quorumlite.Node) -> None:
    holder = node.transaction(idle_timeout=HANG)
    holder.execute("INSERT INTO t VALUES (1, 'first')")
    with soon(signal.default_int_handler), pytest.raises(KeyboardInterrupt):
        node.execute("INSERT INTO t VALUES (2, 'second')", timeout=HANG)
    holder.commit()
    node.execute("INSERT INTO t VALUES (3, 'third')")
    assert node.query("SELECT v FROM t") == [("first",), ("third",)]


@needs_timers
def test_ctrl_c_frees_the_lock_of_an_endless_write(node: quorumlite.Node) -> None:
    with soon(signal.default_int_handler), pytest.raises(KeyboardInterrupt):
        node.execute(f"INSERT INTO t VALUES (1, ({ENDLESS}))", timeout=100 * HANG)
    node.execute("INSERT INTO t VALUES (2, 'kept')", timeout=HANG)
    assert node.query("SELECT v FROM t") == [("kept",)]


@needs_timers
def test_a_handler_never_waits_for_the_statement_below_it(node: quorumlite.Node) -> None:
    tx = node.transaction(timeout=HANG)
    tx.execute("INSERT INTO t VALUES (1, 'lost')")

    def handle(*_: object) -> None:
        with pytest.raises(quorumlite.ConfigError) as e:
            tx.query("SELECT 1")
        assert e.value.code == "CONFIG_DEADLOCK"
        assert node.query("SELECT v FROM t") == []
        tx.rollback()
        raise KeyboardInterrupt

    with soon(handle), pytest.raises(KeyboardInterrupt):
        tx.query(ENDLESS)
    node.execute("INSERT INTO t VALUES (2, 'kept')")
    assert node.query("SELECT v FROM t") == [("kept",)]


@needs_timers
@pytest.mark.parametrize("closed", ["session", "node"])
def test_a_handler_may_close_what_a_transaction_runs_on(tmp_path: Path, closed: str) -> None:
    with quorumlite.open(tmp_path) as node:
        node.execute("CREATE TABLE t(a)")
        session = node.session(timeout=HANG)
        session.execute("BEGIN")
        session.execute("INSERT INTO t VALUES (1)")
        close = node.close if closed == "node" else session.close
        with soon(lambda *_: close()), pytest.raises(quorumlite.Error) as e:
            session.execute(ENDLESS)
        assert e.value.code in ("CANCELLED", "CLOSED")
    with quorumlite.open(tmp_path) as node:
        assert node.query("SELECT a FROM t") == []


@pytest.mark.parametrize("sql", ["SELECT 1", "SELEC"])
def test_a_task_whose_calls_never_wait_lets_others_run(sql: str) -> None:
    async def main() -> None:
        async with aio.open(":memory:") as node, node.transaction() as tx:
            await tx.execute("CREATE TABLE t(a)")
            for _ in range(10):
                other = asyncio.create_task(asyncio.sleep(0))
                for _ in range(1_000_000):
                    if other.done():
                        break
                    try:
                        assert await tx.query(sql) == [(1,)]
                    except quorumlite.ProgrammingError:
                        assert sql == "SELEC"
                assert other.done()

    asyncio.run(main())


def test_only_a_function_is_retried(node: quorumlite.Node) -> None:
    with pytest.raises(TypeError, match="retries"):
        node.transaction(retries=3)  # type: ignore[call-arg]


def test_a_thread_with_the_stack_that_musl_gives_it_can_run_sql(run_python):
    script = """
        import quorumlite, threading

        def work():
            node.execute("INSERT INTO t VALUES (1)")
            with node.transaction() as tx:
                tx.execute("INSERT INTO t VALUES (2)")
            print(node.query_value("SELECT sum(v) FROM t"))

        with quorumlite.open("data") as node:
            node.execute("CREATE TABLE t(v)")
            threading.stack_size(128 * 1024)
            thread = threading.Thread(target=work)
            thread.start()
            thread.join()
    """
    assert check(run_python(script)).split() == ["3"]
