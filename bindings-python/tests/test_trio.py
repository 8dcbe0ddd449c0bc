"""The asynchronous API in trio, and where there is no event loop at all."""

import asyncio
import sys
from collections.abc import Coroutine
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import quorumlite
from quorumlite import aio
from skips import import_or_skip

ENDLESS = "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s) SELECT count(*) FROM s"


def step(coroutine: Coroutine[Any, Any, object]) -> None:
    """Run a coroutine without an event loop, up to where it waits."""
    try:
        coroutine.send(None)
    finally:
        coroutine.close()


def test_without_a_loop_nothing_is_sent(tmp_path: Path) -> None:
    with pytest.raises(quorumlite.InterfaceError) as e:
        step(aio.open(tmp_path / "never"))
    assert (e.value.kind, e.value.code) == ("Interface", "NO_EVENT_LOOP")
    assert not (tmp_path / "never").exists()

    with quorumlite.open(tmp_path / "n") as node:
        node.execute("CREATE TABLE t(a)")
        anode = asyncio.run(aio.open(tmp_path / "n"))
        for call in (
            anode.execute("INSERT INTO t VALUES (1)"),
            anode.execute_batch(["INSERT INTO t VALUES (1)"]),
            anode.query("SELECT 1"),
            anode.close(),
        ):
            with pytest.raises(quorumlite.InterfaceError, match="nothing was done"):
                step(call)
        # Any earlier write would be applied before this one.
        node.execute("INSERT INTO t VALUES (2)")
        assert node.query("SELECT a FROM t") == [(2,)]
        assert not anode.closed
        asyncio.run(anode.close())


@pytest.mark.parametrize("sniffio", [None, "missing", "begun"])
@pytest.mark.parametrize("trio", [None, "begun"])
def test_asyncio_where_trio_is_not_imported_or_not_yet(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, trio: str | None, sniffio: str | None
) -> None:
    """None in sys.modules is how an import is forbidden."""
    for name, state in (("trio", trio), ("sniffio", sniffio)):
        monkeypatch.setitem(sys.modules, name, state and ModuleType(name))
        if state == "missing":
            monkeypatch.delitem(sys.modules, name)

    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            assert await node.query("SELECT 1") == [(1,)]

    asyncio.run(main())


def test_async_api_in_trio(tmp_path: Path) -> None:
    trio = import_or_skip("trio")

    async def write(node: aio.AsyncNode, i: int) -> None:
        await node.execute("INSERT INTO t VALUES (?)", [i])

    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            await node.execute("CREATE TABLE t(a UNIQUE)")
            async with trio.open_nursery() as nursery:
                for i in range(200):
                    nursery.start_soon(write, node, i)
            assert (await node.query("SELECT count(*) FROM t"))[0][0] == 200
            with pytest.raises(quorumlite.IntegrityError):
                await write(node, 7)
            async with await node.query_stream("SELECT a FROM t ORDER BY a") as rows:
                assert [a async for (a,) in rows] == list(range(200))
            assert await node.wait_for_leader() == (await node.status()).node_id
        assert node.closed

    trio.run(main)
    # A second run has a different trio token.
    trio.run(main_again, tmp_path / "n")


async def main_again(where: Path) -> None:
    async with await aio.open(where) as node:
        assert (await node.query("SELECT count(*) FROM t"))[0][0] == 200


def test_cancelled_in_trio(tmp_path: Path) -> None:
    trio = import_or_skip("trio")

    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            await node.execute("CREATE TABLE t(a)")
            # A cancelled read releases its permit: there are fewer permits than this.
            for _ in range(50):
                with trio.move_on_after(0.001) as scope:
                    await node.query(ENDLESS, timeout=3600)
                assert scope.cancelled_caught
            # A task that is already cancelled starts no call...
            with trio.CancelScope() as scope:
                scope.cancel()
                await node.execute("INSERT INTO t VALUES (1)")
            assert scope.cancelled_caught
            await node.execute("INSERT INTO t VALUES (2)")
            assert await node.query("SELECT a FROM t") == [(2,)]
            # The savepoint is rolled back, and the transaction continues.
            async with node.transaction() as tx:
                with trio.CancelScope() as scope:
                    async with tx.savepoint():
                        await tx.execute("DELETE FROM t")
                        scope.cancel()
                        await trio.sleep_forever()
                await tx.execute("INSERT INTO t VALUES (3)")
            assert await node.query("SELECT a FROM t") == [(2,), (3,)]
            with trio.CancelScope() as scope:
                scope.cancel()
                await node.close()
            # ... except close.
            assert scope.cancelled_caught
            assert node.closed

    trio.run(main)


def test_trio_on_top_of_asyncio(tmp_path: Path) -> None:
    """Each task gets its outcome by the loop that runs it."""
    trio = import_or_skip("trio")

    async def guest(node: aio.AsyncNode) -> int:
        with trio.fail_after(60):
            return int((await node.query("SELECT 1"))[0][0])

    async def host() -> None:
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[Any] = loop.create_future()
        async with await aio.open(tmp_path / "n") as node:
            trio.lowlevel.start_guest_run(
                guest,
                node,
                run_sync_soon_threadsafe=loop.call_soon_threadsafe,
                done_callback=ended.set_result,
            )
            assert (await node.query("SELECT 2"))[0][0] == 2
            assert (await ended).unwrap() == 1

    asyncio.run(host())
