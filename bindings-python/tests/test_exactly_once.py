"""Idempotency keys and queued writes."""

import asyncio
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG
from quorumlite import aio

INSERT = "INSERT INTO t(v) VALUES (?)"


def test_an_idempotency_key_survives_a_restart(tmp_path: Path) -> None:
    results = []
    for _ in range(2):
        with quorumlite.open(tmp_path / "node") as node:
            node.execute("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v)")
            results.append(node.execute(INSERT, ["a"], key="k"))
            results.append(node.execute_batch([(INSERT, ["b"])], key="batch")[0])
            with pytest.raises(quorumlite.ConfigError) as e:
                node.execute(INSERT, ["c"], key="k")
            assert e.value.code == "CONFIG_KEY_REUSED"
            assert len(node.query("SELECT * FROM t")) == 2
    numbers = [(r.rows_affected, r.last_insert_rowid, r.index) for r in results]
    assert numbers[:2] == numbers[2:]


def test_a_transaction_with_a_key_commits_once(node: quorumlite.Node) -> None:
    def work(tx: quorumlite.Transaction) -> None:
        tx.execute(INSERT, [1])

    node.run_in_transaction(work, key="k")
    with pytest.raises(quorumlite.AlreadyCommittedError) as e:
        node.run_in_transaction(work, key="k")
    assert e.value.code == "ALREADY_COMMITTED"
    with pytest.raises(quorumlite.AlreadyCommittedError), node.transaction(key="k") as tx:
        tx.execute(INSERT, [2])
    assert len(node.query("SELECT * FROM t")) == 1


def test_queued_writes_have_results_of_their_own(node: quorumlite.Node) -> None:
    writes = [node.enqueue(INSERT, [i]) for i in range(1000)]
    wrong = node.enqueue("INSERT INTO nowhere VALUES (1)")
    last = node.enqueue(INSERT, ["last"], key="k", timeout=HANG)
    with pytest.raises(quorumlite.ProgrammingError, match="an enqueued write has failed"):
        node.flush(timeout=30)
    assert all(write.done for write in writes)
    assert [write.wait().last_insert_rowid for write in writes] == list(range(1, 1001))
    with pytest.raises(quorumlite.ProgrammingError):
        wrong.wait()
    assert last.wait().last_insert_rowid == 1001
    assert node.query("SELECT count(*) FROM t")[0][0] == 1001
    with pytest.raises(TypeError):
        quorumlite.QueuedWrite()


def test_close_flushes_the_queue(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path / "node") as node:
        node.execute("CREATE TABLE t(v)")
        for i in range(1000):
            node.enqueue(INSERT, [i])
    with quorumlite.open(tmp_path / "node") as node:
        assert node.query("SELECT count(*) FROM t")[0][0] == 1000


def test_async_api(tmp_path: Path) -> None:
    async def main() -> None:
        async with await aio.open(tmp_path / "node") as node:
            await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)", key="create")
            await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)", key="create")
            # Writes are ordered by call, not by which is awaited first.
            writes = await asyncio.gather(*(node.enqueue(INSERT, [i]) for i in range(100)))
            assert [(await write).last_insert_rowid for write in writes] == list(range(1, 101))
            again = await node.enqueue(INSERT, [0])
            with pytest.raises(quorumlite.IntegrityError):
                await again.wait()
            assert again.done
            await node.flush()

            async def work(tx: aio.AsyncTransaction) -> None:
                await tx.execute("DELETE FROM t")

            await node.run_in_transaction(work, key="k")
            with pytest.raises(quorumlite.AlreadyCommittedError):
                await node.run_in_transaction(work, key="k")

    asyncio.run(main())
