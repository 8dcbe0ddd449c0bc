"""Row streams, and cancellation of reads."""

import asyncio
import signal
import subprocess
import sys
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG
from quorumlite import aio

ENDLESS = (
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) AS c FROM n"
)
NUMBERS = (
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?) "
    "SELECT i, 'x' AS t FROM n"
)


@pytest.mark.slow
def test_a_stream_gives_any_number_of_rows(node: quorumlite.Node) -> None:
    many = 1_500_000
    with pytest.raises(quorumlite.BusyError):
        node.query(NUMBERS, [many])  # more than one result may have
    rows = node.query_stream(NUMBERS, [many])
    assert rows.columns == ("i", "t")
    assert sum(row["i"] for row in rows) == many * (many + 1) // 2
    assert list(rows) == []
    assert [tuple(row) for row in node.query_stream(NUMBERS, [2])] == [(1, "x"), (2, "x")]
    assert list(node.query_stream("SELECT * FROM t")) == []


def test_a_stream_reads_one_snapshot(node: quorumlite.Node) -> None:
    node.execute_batch([("INSERT INTO t(v) VALUES (?)", [i]) for i in range(3000)])
    with node.query_stream("SELECT v FROM t ORDER BY id") as rows:
        assert next(rows)[0] == 0
        node.execute("DELETE FROM t")
        assert [row[0] for row in rows] == list(range(1, 3000))
    assert node.query("SELECT count(*) FROM t")[0][0] == 0


def test_streams_of_a_transaction_share_its_snapshot(node: quorumlite.Node) -> None:
    node.execute_batch([("INSERT INTO t(v) VALUES (?)", [i]) for i in range(3000)])
    with node.transaction(read_only=True) as tx:
        with tx.query_stream("SELECT v FROM t WHERE v >= ? ORDER BY id", [0]) as rows:
            assert next(rows)[0] == 0
            node.execute("DELETE FROM t")
            assert [row[0] for row in tx.query_stream("SELECT v FROM t")] == list(range(3000))
            assert tx.query("SELECT count(*) FROM t")[0][0] == 3000
            assert [row[0] for row in rows] == list(range(1, 3000))
        rows = tx.query_stream(NUMBERS, [10_000_000])
    with pytest.raises(quorumlite.ConfigError) as e:
        list(rows)
    assert e.value.code == "CONFIG_TRANSACTION_OVER"
    # The stream holds the only reference to its transaction.
    rows = node.transaction(read_only=True).query_stream(NUMBERS, [5000])
    assert sum(1 for _ in rows) == 5000
    with node.transaction() as tx:
        tx.execute("INSERT INTO t(v) VALUES ('own')")
        assert list(tx.query_stream("SELECT v FROM t")) == [("own",)]


def test_threads_share_a_stream(node: quorumlite.Node) -> None:
    rows = node.query_stream(NUMBERS, [50_000])
    with ThreadPoolExecutor(8) as threads:
        parts = list(threads.map(lambda _: [row["i"] for row in rows], range(8)))
    assert sorted(i for part in parts for i in part) == list(range(1, 50_001))


def test_a_stream_ends_when_it_is_closed(node: quorumlite.Node) -> None:
    with node.query_stream(NUMBERS, [10_000_000]) as rows:
        assert next(rows)[0] == 1
    rows.close()
    with pytest.raises(quorumlite.TimeoutError) as e:
        next(rows)
    assert e.value.code == "CANCELLED"
    # Each open stream holds one of 256 permits.
    for _ in range(257):
        next(node.query_stream(NUMBERS, [10_000_000], timeout=30))
    rows = node.query_stream(NUMBERS, [10_000_000])
    node.close()
    with pytest.raises(quorumlite.ClosedError):
        list(rows)


def test_the_errors_of_a_stream(node: quorumlite.Node) -> None:
    with pytest.raises(quorumlite.ProgrammingError):
        node.query_stream("SELECT nothing FROM t")
    with pytest.raises(quorumlite.ForbiddenError):
        node.query_stream("INSERT INTO t(v) VALUES (1)")
    with pytest.raises(quorumlite.ProgrammingError):
        node.query_stream("SELECT ?")
    with pytest.raises(TypeError):
        node.query_stream(5)  # type: ignore[arg-type]
    rows = node.query_stream(NUMBERS, [10_000_000], idle_timeout=0.05)

    def dawdle() -> None:
        # Poll, because the stream's thread may not have run yet.
        for i, _ in islice(rows, 300_000):
            if i % 5000 == 1:
                time.sleep(0.5)

    with pytest.raises(quorumlite.BusyError) as e:
        dawdle()
    assert e.value.code == "BUSY_TRANSACTION_TIME"
    with pytest.raises(quorumlite.TimeoutError):
        list(node.query_stream(ENDLESS, timeout=0.2))


@pytest.mark.parametrize(
    "read",
    [
        "node.query(sql, timeout=3600, consistency='none')",
        "node.query(sql, timeout=3600, consistency='session')",
        "node.query(sql, timeout=3600, consistency='linearizable')",
        "list(node.query_stream(sql, timeout=3600))",
    ],
)
def test_ctrl_c_ends_a_read(tmp_path: Path, read: str) -> None:
    script = f"""
        import signal, sys, quorumlite
        signal.signal(signal.SIGINT, signal.default_int_handler)  # it may be ignored
        sql = sys.argv[1]
        with quorumlite.open("n") as node:
            for _ in range(3):
                try:
                    print("waiting", flush=True)
                    {read}
                except KeyboardInterrupt:
                    print("interrupted", flush=True)
            print(node.query("SELECT 1")[0][0], flush=True)
    """
    command = [sys.executable, "-c", textwrap.dedent(script), ENDLESS]
    with subprocess.Popen(
        command, cwd=tmp_path, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
    ) as child:
        try:
            assert child.stdout is not None
            for _ in range(3):
                assert child.stdout.readline() == "waiting\n"
                time.sleep(0.3)
                child.send_signal(signal.SIGINT)
                assert child.stdout.readline() == "interrupted\n"
            assert child.stdout.readline() == "1\n"
            assert child.wait(timeout=HANG) == 0
        finally:
            child.kill()


# Returns one row, then runs forever. The row fills a batch by size, because other batch boundaries
# depend on timing.
STUCK = f"SELECT zeroblob(1 << 20) UNION ALL SELECT c FROM ({ENDLESS})"


def test_an_abandoned_stream_never_looks_complete(tmp_path: Path) -> None:
    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            rows = await node.query_stream(STUCK, timeout=HANG)
            await rows.__anext__()
            first, *others = (asyncio.ensure_future(rows.__anext__()) for _ in range(4))
            await asyncio.sleep(0)  # each has begun to wait
            first.cancel()
            ends = await asyncio.gather(first, *others, return_exceptions=True)
            assert isinstance(ends.pop(0), asyncio.CancelledError)
            for _ in range(3):
                with pytest.raises(quorumlite.TimeoutError) as e:
                    await rows.__anext__()
                ends.append(e.value)
            assert [getattr(e, "code", e) for e in ends] == ["CANCELLED"] * 6

            # Cancelled when its rows have come, and before it runs again.
            rows = await node.query_stream(NUMBERS, [10_000_000])
            while True:
                waiting = asyncio.ensure_future(rows.__anext__())
                await asyncio.sleep(0)
                # Rows that have been computed already need no waiting.
                if (future := waiting._fut_waiter) is not None:  # type: ignore[attr-defined]
                    break
                await waiting
            while not future.done():
                await asyncio.sleep(0)
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
            with pytest.raises(quorumlite.TimeoutError):
                await rows.__anext__()

    asyncio.run(main())


@pytest.mark.skipif(sys.platform == "win32", reason="signals are sent differently there")
def test_an_interrupted_stream_never_looks_complete(node: quorumlite.Node) -> None:
    before = signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        rows = node.query_stream(STUCK, timeout=HANG)
        next(rows)
        with pytest.raises(KeyboardInterrupt):  # noqa: PT012
            signal.setitimer(signal.ITIMER_REAL, 0.1)
            next(rows)
    finally:
        signal.signal(signal.SIGALRM, before)
    for _ in range(3):
        with pytest.raises(quorumlite.TimeoutError) as e:
            next(rows)
        assert e.value.code == "CANCELLED"


@pytest.mark.skipif(sys.platform == "win32", reason="signals are sent differently there")
def test_a_signal_may_close_the_node_in_the_middle_of_a_read(tmp_path: Path) -> None:
    """Its handler runs on top of the read, for which closing cannot wait."""
    codes = []

    def close(*_: object) -> None:
        node.close()
        with pytest.raises(quorumlite.ConfigError) as e:
            quorumlite.check(tmp_path / "n")
        codes.append(e.value.code)

    before = signal.signal(signal.SIGVTALRM, close)
    try:
        node = quorumlite.open(tmp_path / "n")
        node.query("SELECT 1")
        # This timer counts processor time, so the read has begun when it expires.
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.1)
        with pytest.raises(quorumlite.ClosedError):
            node.query(ENDLESS, timeout=HANG)
    finally:
        signal.signal(signal.SIGVTALRM, before)
    assert codes == ["CONFIG_IN_USE"]
    node.close()
    assert quorumlite.check(tmp_path / "n").ok


@pytest.mark.skipif(sys.platform == "win32", reason="signals are sent differently there")
def test_a_signal_may_use_and_close_the_session_in_the_middle_of_its_read() -> None:
    answers = []

    def handle(*_: object) -> None:
        answers.append(session.execute("SELECT 7").rows[0][0])
        session.close()

    before = signal.signal(signal.SIGALRM, handle)
    try:
        with quorumlite.open(":memory:") as node:
            session = node.session(timeout=HANG)
            signal.setitimer(signal.ITIMER_REAL, 0.1)
            with pytest.raises(quorumlite.Error) as e:
                session.execute(ENDLESS)
    finally:
        signal.signal(signal.SIGALRM, before)
    assert answers == [7]
    assert e.value.code in ("CANCELLED", "CLOSED")


async def _until_permits_are_taken(node: aio.AsyncNode) -> None:
    while True:
        with pytest.raises((quorumlite.BusyError, quorumlite.TimeoutError)) as e:
            await node.query(ENDLESS, timeout=0.01)
        if e.value.code == "BUSY_LIMIT":
            return


def test_cancelled_reads_release_their_permits(tmp_path: Path) -> None:
    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            for _ in range(3):
                reads = [
                    asyncio.create_task(node.query(ENDLESS, consistency=level, timeout=3600))
                    for level in ("none", "session", "linearizable")
                    for _ in range(30)
                ]
                await asyncio.wait_for(_until_permits_are_taken(node), HANG)
                for read in reads:
                    read.cancel()
                ends = await asyncio.gather(*reads, return_exceptions=True)
                assert all(isinstance(e, asyncio.CancelledError) for e in ends)
                # This also needs a read permit.
                assert (await node.query("SELECT 1", timeout=30))[0][0] == 1

    asyncio.run(main())


async def _last(rows: aio.AsyncRowStream) -> quorumlite.Row | None:
    last = None
    async for row in rows:
        last = row
    return last


def test_async_streams(tmp_path: Path) -> None:
    async def main() -> None:
        async with await aio.open(tmp_path / "n") as node:
            rows = await node.query_stream(NUMBERS, [100_000])
            assert rows.columns == ("i", "t")
            assert sum([row["i"] async for row in rows]) == 100_000 * 100_001 // 2
            async with await node.query_stream(NUMBERS, [10_000_000]) as rows:
                async for row in rows:
                    assert row[0] == 1
                    break
            with pytest.raises(quorumlite.TimeoutError):
                await rows.__anext__()
            with pytest.raises(quorumlite.ProgrammingError):
                await node.query_stream("SELECT nothing")
            async with node.transaction(read_only=True) as tx:
                rows = await tx.query_stream(NUMBERS, [5000])
                assert sum([row["i"] async for row in rows]) == 5000 * 5001 // 2
            rows = await node.query_stream(NUMBERS, [50_000])

            async def part() -> list[int]:
                return [row["i"] async for row in rows]

            parts = await asyncio.gather(*(part() for _ in range(8)))
            assert sorted(i for part in parts for i in part) == list(range(1, 50_001))
            # Cancelled while it waits: for the first rows, or for more.
            for _ in range(50):
                task = asyncio.ensure_future(node.query_stream(ENDLESS, timeout=3600))
                await asyncio.sleep(0.01)
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
            for _ in range(10):
                rows = await node.query_stream(
                    f"SELECT * FROM ({NUMBERS}) UNION ALL SELECT 0, c FROM ({ENDLESS})",
                    [20_000],
                    timeout=3600,
                )
                task = asyncio.ensure_future(_last(rows))
                await asyncio.sleep(0.1)
                assert not task.done()
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
            assert (await node.query("SELECT 1", timeout=30))[0][0] == 1

    asyncio.run(main())
