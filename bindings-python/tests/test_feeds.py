"""The Python types, options and lifetime of feeds. The conformance cases cover their contents."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, block_until_an_outcome_arrives
from quorumlite import Change, Webhook, aio, dbapi2

INSERT = "INSERT INTO t(v) VALUES ('a')"


def test_fields_of_a_commit(node: quorumlite.Node) -> None:
    node.execute(INSERT)
    node.create_feed("f", snapshot=True)
    create = "CREATE TABLE u(x)"
    results = node.execute_batch(["UPDATE t SET id = 2", create, "INSERT INTO u VALUES (1.5)"])
    with node.feed("f") as feed:
        existing, commit = next(feed), next(feed)
    assert (existing.snapshot, commit.snapshot, commit.last) == (True, False, True)
    assert (commit.position, commit.index) == (node.feeds()[0].position, results[0].index)
    assert abs((datetime.now(UTC) - commit.time).total_seconds()) < HANG
    assert commit.changes == [
        Change("schema", "u", None, None, None, None, False, create),
        Change("delete", "t", {"id": 1, "v": "a"}, None, 1, None, False, None),
        Change("insert", "t", None, {"id": 2, "v": "a"}, None, 2, False, None),
        Change("insert", "u", None, {"x": 1.5}, None, 1, False, None),
    ]


def test_a_standby_takes_over_at_the_end_of_the_block(node: quorumlite.Node) -> None:
    node.create_feed("f")
    node.execute(INSERT)
    with node.feed("f") as active:
        standby = node.feed("f")
        commit = next(active)
        assert standby.next(timeout=0.05) is None
    with standby:
        assert (active.closed, standby.closed, list(active)) == (True, False, [])
        assert standby.next(HANG) == commit


def test_a_dbapi_transaction_acknowledges_exactly_once(node: quorumlite.Node) -> None:
    node.execute("CREATE TABLE audit(position)")
    node.create_feed("f", tables=["t"])
    node.execute(INSERT)
    with node.feed("f") as feed, closing(dbapi2.connect(node)) as connection:
        position = next(feed).position
        connection.execute(f"/* first */ {feed.ack_statement(position)} /*trace='1'*/;")
        connection.rollback()
        assert node.feeds()[0].lag == 1

        def process() -> None:
            with connection:
                connection.execute("INSERT INTO audit VALUES (?)", [position])
                connection.execute(feed.ack_statement(position))

        process()
        with pytest.raises(dbapi2.OperationalError, match="CONFLICT_FEED"):
            process()
        assert connection.execute("SELECT * FROM audit").fetchall() == [(position,)]


def test_options(node: quorumlite.Node, free_port: Callable[[], int]) -> None:
    url = f"http://127.0.0.1:{free_port()}/"
    with pytest.raises(TypeError, match="list of names"):
        node.create_feed("f", tables="t")
    with pytest.raises(TypeError, match="Webhook"):
        node.create_feed("f", webhook=url)
    with pytest.raises(quorumlite.ConfigError, match="xml"):
        node.create_feed("f", webhook=Webhook(url, format="xml"))
    with pytest.raises(quorumlite.ConfigError) as caught:
        node.resume_feed("f")
    assert caught.value.code == "CONFIG_FEED_UNKNOWN"
    node.create_feed("f", tables=("t",), max_bytes=2**24, webhook=Webhook(url))
    node.resume_feed("f")
    [info] = node.feeds()
    assert (info.name, info.tables, info.max_bytes, info.webhook_url) == ("f", ["t"], 2**24, url)


def test_a_full_feed_fails_writes_unless_it_is_lossy(node: quorumlite.Node) -> None:
    node.create_feed("lossy", max_bytes=1, lossy=True)
    node.execute(INSERT)
    assert [(feed.lossy, feed.lost) for feed in node.feeds()] == [(True, True)]
    node.create_feed("full", max_bytes=1)
    with pytest.raises(quorumlite.BusyError, match='"full"') as caught:
        node.execute(INSERT)
    assert caught.value.code == "BUSY_FEED_FULL"


def test_cancellation_loses_no_commit() -> None:
    async def main() -> None:
        async with aio.open(":memory:") as node:
            await node.execute("CREATE TABLE t(v)")
            await node.create_feed("f")
            await node.execute(INSERT)
            await node.execute(INSERT)
            rowids = []
            async with node.feed("f") as feed:
                task = asyncio.create_task(feed.next())
                await asyncio.sleep(0)
                block_until_an_outcome_arrives()
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
                async for commit in feed:
                    rowids += [change.new_rowid for change in commit.changes]
                    await feed.ack(commit.position)
                    if 2 in rowids:
                        await feed.close()
            assert rowids == [1, 2]
            assert (await node.feeds())[0].lag == 0

    asyncio.run(main())


def test_a_consumer_is_active_at_once_after_a_crash_of_its_node(tmp_path: Path) -> None:
    crash = f"""if True:
        import os, quorumlite
        node = quorumlite.open({str(tmp_path)!r})
        node.create_feed("f")
        node.execute("CREATE TABLE t(v)")
        feed = node.feed("f")
        os._exit(0)
    """
    subprocess.run([sys.executable, "-c", crash], check=True)
    with quorumlite.open(tmp_path) as node, node.feed("f") as feed, node.feed("f") as standby:
        feed.ack(1)
        with pytest.raises(quorumlite.ConflictError, match="standby"):
            standby.ack(1)


def test_a_feed_follows_a_pattern_of_databases(node: quorumlite.Node) -> None:
    with pytest.raises(TypeError, match="databases must be a list"):
        node.create_feed("f", databases="users/*")
    node.create_feed("f", databases=["users/*"])
    node.create_database("users/ann").execute("CREATE TABLE t(v)")
    with node.feed("f") as feed:
        assert next(feed).database == "users/ann"
    assert list(node.feeds()[0].databases) == ["users/*"]
