"""Interactive transactions: a block is one attempt, a function is retried on conflict."""

import asyncio
import contextlib
import gc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check
from quorumlite import aio


def test_a_block_reads_its_writes_and_commits_at_its_end(node: quorumlite.Node) -> None:
    with node.transaction() as tx:
        result = tx.execute("INSERT INTO t(v) VALUES (?) RETURNING v", ["a"])
        assert (result.rows_affected, result.last_insert_rowid, result.rows[0]["v"]) == (1, 1, "a")
        assert len(tx.execute_batch(["INSERT INTO t(v) VALUES (1)", ("SELECT ?", [2])])) == 2
        assert tx.query("SELECT count(*) FROM t")[0][0] == 2
        assert node.query("SELECT count(*) FROM t")[0][0] == 0
        assert tx.index is None
    assert node.query("SELECT count(*) FROM t")[0][0] == 2
    assert tx.index == node.status().applied_index
    with pytest.raises(quorumlite.ConfigError) as e:
        tx.query("SELECT 1")
    assert e.value.code == "CONFIG_TRANSACTION_OVER"


def test_counters_read_after_the_block_are_the_committed_ones(
    node: quorumlite.Node,
) -> None:
    with node.transaction(mode="optimistic") as tx:
        result = tx.execute("INSERT INTO t(v) VALUES ('mine')")
        node.execute("INSERT INTO t(v) VALUES ('before')")
    (rowid,) = node.query("SELECT id FROM t WHERE v = 'mine'")[0]
    assert (result.rows_affected, result.last_insert_rowid, rowid) == (1, 2, 2)


def test_exceptions_and_abandonment_roll_back(node: quorumlite.Node) -> None:
    def fail() -> None:
        with node.transaction() as tx:
            tx.execute("INSERT INTO t(v) VALUES (1)")
            raise KeyError

    with pytest.raises(KeyError):
        fail()
    tx = node.transaction()
    tx.execute("INSERT INTO t(v) VALUES (2)")
    del tx
    gc.collect()
    with node.transaction() as tx:
        tx.execute("INSERT INTO t(v) VALUES (3)")
        tx.rollback()
    assert node.query("SELECT count(*) FROM t")[0][0] == 0


def test_savepoint_release_and_rollback(node: quorumlite.Node) -> None:
    def fail(tx: quorumlite.Transaction) -> None:
        with tx.savepoint():
            tx.execute("INSERT INTO t(v) VALUES (2)")
            with tx.savepoint():
                tx.execute("INSERT INTO t(v) VALUES (3)")
            raise KeyError

    with node.transaction() as tx:
        with tx.savepoint():
            tx.execute("INSERT INTO t(v) VALUES (1)")
        with pytest.raises(KeyError):
            fail(tx)
        assert tx.query("SELECT v FROM t") == [(1,)]
    assert node.query("SELECT v FROM t") == [(1,)]
    with node.transaction() as tx, tx.savepoint():
        tx.execute("DELETE FROM t")
        tx.rollback()
    assert node.query("SELECT v FROM t") == [(1,)]


def test_savepoints_that_overlap_end_the_transaction(node: quorumlite.Node) -> None:
    def overlap() -> None:
        with node.transaction() as tx:
            first, second = tx.savepoint(), tx.savepoint()
            first.__enter__()
            second.__enter__()
            tx.execute("INSERT INTO t(v) VALUES (1)")
            with contextlib.suppress(quorumlite.ConfigError):
                first.__exit__(None, None, None)

    with pytest.raises(quorumlite.ConfigError) as e:
        overlap()
    assert e.value.code == "CONFIG_INVALID"
    assert len(node.query("SELECT * FROM t")) == 0


def test_a_block_is_one_attempt(node: quorumlite.Node) -> None:
    node.execute("INSERT INTO t VALUES (1, 0)")

    def add() -> None:
        with node.transaction(mode="optimistic") as tx:
            (n,) = tx.query("SELECT v FROM t WHERE id = 1")[0]
            node.execute("UPDATE t SET v = 10 WHERE id = 1")
            tx.execute("UPDATE t SET v = ? WHERE id = 1", [n + 1])

    with pytest.raises(quorumlite.ConflictError) as e:
        add()
    assert (e.value.code, e.value.retryable) == ("CONFLICT", True)
    assert node.query("SELECT v FROM t")[0][0] == 10


def test_a_function_is_retried_on_conflict(node: quorumlite.Node) -> None:
    node.execute("INSERT INTO t VALUES (1, 0)")

    def add(tx: quorumlite.Transaction) -> int:
        n: int = tx.query("SELECT v FROM t WHERE id = 1")[0][0]
        tx.execute("UPDATE t SET v = ? WHERE id = 1", [n + 1])
        return n

    with ThreadPoolExecutor(8) as threads:
        runs = [threads.submit(node.run_in_transaction, add, mode="optimistic") for _ in range(40)]
    seen = [run.result() for run in runs]
    assert sorted(seen) == list(range(40))

    def disturbed(tx: quorumlite.Transaction) -> None:
        add(tx)
        node.execute("UPDATE t SET v = v + 1 WHERE id = 1")

    with pytest.raises(quorumlite.ConflictError):
        node.run_in_transaction(disturbed, mode="optimistic", retries=1)
    assert node.query("SELECT v FROM t")[0][0] == 42


def test_options_are_validated_and_applied(node: quorumlite.Node) -> None:
    with node.transaction(read_only=True, consistency="linearizable", timeout=HANG) as tx:
        assert len(tx.query("SELECT * FROM t")) == 0
        node.execute("INSERT INTO t(v) VALUES (1)")
        assert len(tx.query("SELECT * FROM t")) == 0
        with pytest.raises(quorumlite.ForbiddenError):
            tx.execute("INSERT INTO t(v) VALUES (2)")
    with node.transaction(mode="immediate", idle_timeout=HANG, total_timeout=HANG) as tx:
        assert len(tx.query("SELECT * FROM t")) == 1
    with pytest.raises(quorumlite.ConfigError) as e:
        node.transaction(mode="exclusive")  # type: ignore[arg-type]
    assert e.value.code == "CONFIG_INVALID"
    with pytest.raises(TypeError):
        quorumlite.Transaction()


def test_async_api(tmp_path: Path) -> None:
    async def main() -> None:
        async with await aio.open(tmp_path / "node") as node:
            await node.execute("CREATE TABLE t(v INTEGER)")
            async with node.transaction() as tx:
                await tx.execute("INSERT INTO t VALUES (0)")
                assert len(await tx.query("SELECT * FROM t")) == 1
            assert tx.index is not None

            async def fail() -> None:
                async with node.transaction() as tx:
                    await tx.execute_batch(["DELETE FROM t"])
                    raise KeyError

            with pytest.raises(KeyError):
                await fail()

            async def add(tx: aio.AsyncTransaction) -> int:
                n: int = (await tx.query("SELECT v FROM t"))[0][0]
                await tx.execute("UPDATE t SET v = ?", [n + 1])
                return n

            seen = await asyncio.gather(*(node.run_in_transaction(add) for _ in range(20)))
            assert sorted(seen) == list(range(20))

            # Cancellation between two statements rolls the savepoint back.
            async def hang(tx: aio.AsyncTransaction, deleted: asyncio.Event) -> None:
                async with tx.savepoint():
                    await tx.execute("DELETE FROM t")
                    deleted.set()
                    await asyncio.Event().wait()

            async with node.transaction() as tx:
                async with tx.savepoint():
                    await tx.execute("UPDATE t SET v = 7")
                deleted = asyncio.Event()
                task = asyncio.create_task(hang(tx, deleted))
                await deleted.wait()
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
                assert await tx.query("SELECT v FROM t") == [(7,)]

            # Cancelling a statement aborts the transaction.
            tx = node.transaction()
            endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT i FROM n"
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(tx.query(f"SELECT count(*) FROM ({endless})"), 0.2)
            with pytest.raises(quorumlite.TimeoutError) as e:
                await tx.commit()
            assert e.value.code == "CANCELLED"

    asyncio.run(main())


def test_a_forked_child_leaves_a_transaction_alone(run_python: RunPython) -> None:
    done = run_python(
        """
        import os, sys, quorumlite

        with quorumlite.open("node") as node:
            node.execute("CREATE TABLE t(a)")
            with node.transaction() as tx:
                tx.execute("INSERT INTO t VALUES (1)")
                child = os.fork()
                if child == 0:
                    try:
                        tx.query("SELECT 1")
                    except quorumlite.InterfaceError as e:
                        sys.exit(7 if e.code == "FORKED" else 1)
                assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
            print(node.query("SELECT count(*) FROM t")[0][0])
        """,
        options=("-W", "ignore::DeprecationWarning"),
    )
    assert check(done) == "1\n"


def test_an_async_function_is_refused(node: quorumlite.Node) -> None:
    async def work(tx: quorumlite.Transaction) -> None:
        tx.execute("INSERT INTO t VALUES (1, 0)")

    with pytest.raises(TypeError, match="has returned a coroutine"):
        node.run_in_transaction(work).close()
