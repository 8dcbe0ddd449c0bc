"""SQLite-style sessions, and multi-statement scripts."""

import asyncio
from pathlib import Path

import pytest
import quorumlite
from quorumlite import aio


def test_a_session_takes_transaction_control_as_text(node: quorumlite.Node) -> None:
    with node.session() as session:
        session.execute("BEGIN")
        result = session.execute("INSERT INTO t(v) VALUES (?) RETURNING v", ["a"])
        assert result.rows[0]["v"] == "a"
        assert session.in_transaction
        assert session.execute("SELECT count(*) FROM t").rows[0][0] == 1
        assert node.query("SELECT count(*) FROM t")[0][0] == 0
        session.execute("COMMIT")
        assert (session.last_insert_rowid, session.changes, session.total_changes) == (1, 1, 1)
        assert session.execute("SELECT last_insert_rowid()").rows[0][0] == 1
        with pytest.raises(quorumlite.ProgrammingError, match="no transaction is active"):
            session.execute("ROLLBACK")
        session.execute("BEGIN")
        session.execute_batch([("INSERT INTO t(v) VALUES (?)", [i]) for i in range(3)])
    # The end of the block rolls back.
    assert node.query("SELECT count(*) FROM t")[0][0] == 1
    with pytest.raises(quorumlite.ClosedError):
        session.execute("SELECT 1")


def test_statements_are_described(node: quorumlite.Node) -> None:
    with node.session() as session:
        info = session.describe("SELECT id, v + 1 FROM t WHERE v = :v; SELECT 'é'")
        assert (info.parameters, info.read_only, info.tail) == ((":v",), True, " SELECT 'é'")
        expected = quorumlite.ColumnInfo("id", "INTEGER", "id", "t", "main")
        assert info.columns == (expected, quorumlite.ColumnInfo("v + 1", None, None, None, None))
        assert not session.describe("DELETE FROM t").read_only


def test_a_script_runs_from_text_and_from_a_file(node: quorumlite.Node, tmp_path: Path) -> None:
    script = "INSERT INTO t(v) VALUES ('a;b');\nINSERT INTO t(v) VALUES (2), (3);"
    summary = node.execute_script(script)
    assert (summary.statements, summary.rows_affected, summary.commands) == (2, 3, 1)
    path = tmp_path / "script.sql"
    path.write_text(script + "\nINSERT INTO nowhere VALUES (1);")
    with pytest.raises(quorumlite.ProgrammingError, match="line 3: no such table: nowhere"):
        node.execute_script_file(path)
    assert node.query("SELECT count(*) FROM t")[0][0] == 3
    with pytest.raises(FileNotFoundError):
        node.execute_script_file(tmp_path / "none.sql")


def test_a_session_for_asyncio(tmp_path: Path) -> None:
    async def run() -> None:
        async with await aio.open(tmp_path) as node:
            await node.execute_script("CREATE TABLE t(v)")
            async with node.session() as session:
                await session.execute("BEGIN IMMEDIATE")
                await session.execute("INSERT INTO t VALUES (1)")
                await session.execute("COMMIT")
                other = node.session(after=session.index)
                rows = (await other.execute("SELECT v FROM t")).rows
                assert rows[0][0] == 1
                assert (await other.describe("SELECT ?")).parameters == (None,)

    asyncio.run(run())


def test_one_rollback_may_follow_a_failed_commit(node: quorumlite.Node) -> None:
    node.execute("CREATE TABLE counter AS SELECT 1 AS n")
    with node.session(transaction_mode="optimistic") as session:
        for sql in ("BEGIN", "SELECT n FROM counter", "UPDATE counter SET n = 2"):
            session.execute(sql)
        node.execute("UPDATE counter SET n = 10")
        with pytest.raises(quorumlite.ConflictError):
            session.execute("COMMIT")
        session.execute("ROLLBACK")
        for before in ([], ["BEGIN", "COMMIT"]):
            for sql in before:
                session.execute(sql)
            with pytest.raises(quorumlite.ProgrammingError, match="no transaction is active"):
                session.execute("ROLLBACK")
