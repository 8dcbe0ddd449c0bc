"""Iteration, closing and cancellation of live queries. The conformance cases cover results."""

import asyncio
import signal
import sys
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import quorumlite
from conftest import HANG, block_until_an_outcome_arrives
from quorumlite import aio

INSERT = "INSERT INTO t DEFAULT VALUES"
SELECT = "SELECT * FROM t"


def test_iteration_starts_with_an_empty_result_and_ends_at_close(node: quorumlite.Node) -> None:
    sizes = []
    watch = node.watch(SELECT)
    for rows in watch:
        sizes.append(len(rows))
        node.execute(INSERT)
        if len(rows) == 2:
            watch.close()
    assert sizes == [0, 1, 2]


def test_another_thread_can_time_out_and_close_during_a_wait(node: quorumlite.Node) -> None:
    with ThreadPoolExecutor(1) as pool:
        with node.watch(SELECT) as watch:
            next(watch)
            waiting = pool.submit(list, watch)
            assert not wait([waiting], 0.05).done
            assert watch.next(timeout=0.01) is None
            assert not watch.closed
        assert waiting.result(HANG) == []
        assert watch.closed


@pytest.mark.skipif(sys.platform != "linux", reason="needs the statistics of one thread")
def test_an_idle_wait_does_not_poll(node: quorumlite.Node) -> None:
    import resource

    def wake_ups() -> int:
        return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw

    with node.watch(SELECT) as watch:
        next(watch)
        assert watch.next(timeout=0.01) is None
        before = wake_ups()
        assert watch.next(timeout=1.5) is None
        assert wake_ups() - before < 15  # what polling for signals would cause


def test_a_closed_node_raises(node: quorumlite.Node) -> None:
    watch = node.watch(SELECT)
    next(watch)
    node.close()
    with pytest.raises(quorumlite.ClosedError):
        watch.next(HANG)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no SIGALRM")
def test_ctrl_c_ends_only_the_wait(node: quorumlite.Node) -> None:
    watch = node.watch(SELECT)
    next(watch)
    before = signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):  # noqa: PT012
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            next(watch)
    finally:
        signal.signal(signal.SIGALRM, before)
    node.execute(INSERT)
    assert len(watch.next(HANG)) == 1


def test_async_for_needs_no_await() -> None:
    async def main() -> None:
        async with aio.open(":memory:") as node:
            await node.execute("CREATE TABLE t(v)")
            sizes = []
            async for rows in node.watch(SELECT):
                sizes.append(len(rows))
                if len(rows) == 2:
                    break
                await node.execute(INSERT)
            assert sizes == [0, 1, 2]

    asyncio.run(main())


@pytest.mark.parametrize("close", [False, True])
def test_a_result_survives_cancellation_but_not_close(close: bool) -> None:
    async def main() -> None:
        async with aio.open(":memory:") as node, node.watch("SELECT 7") as watch:
            task = asyncio.create_task(watch.next())
            await asyncio.sleep(0)
            block_until_an_outcome_arrives()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            if close:
                watch.close()
                assert await watch.next() is None
            else:
                assert (await watch.next(HANG))[0][0] == 7

    asyncio.run(main())
