"""The Python API for locks and migrations. The core tests their guarantees."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG
from quorumlite import LockHolder, Migration, MigrationReport, Node, Transaction, aio, dbapi2

LONG = 3600


def test_a_lock_is_held_for_its_block_and_guards_writes(node: Node) -> None:
    holders = node.watch_lock("job")
    assert next(holders) is None
    with node.lock("job", ttl=LONG) as lock:
        assert next(holders) == LockHolder(node.status().node_id, lock.token)
        assert (lock.held, lock.wait_lost(0), node.try_lock("job")) == (True, False, None)
        with pytest.raises(quorumlite.TimeoutError) as waited, node.lock("other"):
            node.lock("other", timeout=0.01)
        assert waited.value.code == "TIMEOUT"
        node.execute_batch([lock.guard, "INSERT INTO t(v) VALUES (1)"])
    assert (lock.held, lock.wait_lost(), next(holders)) == (False, True, None)
    with pytest.raises(quorumlite.ConflictError) as fenced:
        node.execute_batch([lock.guard, "INSERT INTO t(v) VALUES (2)"])
    assert (fenced.value.code, len(node.query("SELECT * FROM t"))) == ("LOCK_LOST", 1)

    node.lock("job", ttl=LONG)  # nobody keeps it
    with pytest.raises(quorumlite.ConflictError), node.lock("job", timeout=HANG):
        node.close()
    assert list(holders) == []


def test_migrations_from_sql_functions_or_files(node: Node, tmp_path: Path) -> None:
    seen = []

    def fill(tx: Transaction) -> None:
        seen.append(node.status().write_lock_holder is not None)
        tx.execute("INSERT INTO u VALUES (?)", [seen[-1]])

    def fail(tx: Transaction) -> None:
        tx.execute("DROP TABLE u")
        raise KeyError

    async def never(tx: Transaction) -> None: ...

    both = [Migration(1, "u", "CREATE TABLE u(n)"), Migration(2, "fill", fill)]
    assert node.migrate(both, dry_run=True) == MigrationReport((), (1, 2), (), ())
    with pytest.raises(KeyError):
        node.migrate([*both, (3, "fail", fail)])
    with pytest.raises(TypeError, match="is async"):
        node.migrate([*both, (3, "never", lambda tx: (c := never(tx), c.close())[0])])
    # The dry run does not take the write lock.
    assert (seen, node.query("SELECT n FROM u")[0][0]) == ([False, True], 1)
    assert node.lock_holder("quorumlite_migrations") is None
    (tmp_path / "001_u.sql").write_text("CREATE TABLE u(n)\n")
    assert node.migrate(tmp_path) == MigrationReport((), (), (1,), (2,))


def test_async_api(tmp_path: Path) -> None:
    async def fill(tx: aio.AsyncTransaction) -> None:
        await tx.execute("INSERT INTO u VALUES (1)")

    async def main() -> None:
        async with aio.open(tmp_path, timeout=HANG) as node:
            both = [Migration(1, "u", "CREATE TABLE u(n)"), Migration(2, "fill", fill)]
            reports = await asyncio.gather(node.migrate(both), node.migrate(both))
            assert sorted(v for report in reports for v in report.applied) == [1, 2]
            async with node.lock("job", ttl=LONG) as lock:
                holders = node.watch_lock("job")
                assert await anext(holders) == await node.lock_holder("job") is not None
                assert await node.try_lock("job") is None
            assert await lock.wait_lost()
            assert await anext(holders) is None
            async with node.lock("job", ttl=LONG):
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(node.lock("job", ttl=LONG), 0.02)
            assert (await node.lock("job")).token > lock.token

    asyncio.run(main())


def test_a_guard_begins_the_transaction_of_a_connection() -> None:
    with quorumlite.open(":memory:") as node, closing(dbapi2.connect(node)) as connection:
        node.execute("CREATE TABLE t(a)")
        with node.lock("x", ttl=600) as lock:
            connection.execute(lock.guard)
        with pytest.raises(dbapi2.OperationalError), connection:
            connection.execute("INSERT INTO t VALUES (1)")
        assert not node.query("SELECT * FROM t")


def test_down_migrations_are_not_run(tmp_path: Path) -> None:
    marks = ("-- +goose Down", "-- migrate:down transaction:false", "--+migrate Down")
    for i, mark in enumerate(marks, 1):
        text = f"CREATE TABLE t{i}(a DEFAULT '\n{mark}');\n{mark}\nDROP TABLE t{i};"
        (tmp_path / f"{i}_t.sql").write_text(text)
    (tmp_path / "3_t.DOWN.sql").write_text("DROP TABLE t3")
    with quorumlite.open(":memory:") as node:
        node.migrate(tmp_path)
        assert not node.query("SELECT * FROM t1, t2, t3")
        reset = "INSERT INTO t1 VALUES (1); DELETE FROM quorumlite_migrations WHERE version = 4"
        (tmp_path / "4_reset.sql").write_text(reset)
        with pytest.raises(quorumlite.ConfigError, match="do not modify that table"):
            node.migrate(tmp_path)
        assert node.query("SELECT * FROM t1") == [(1,)]
