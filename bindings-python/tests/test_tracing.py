"""The statement hook. docs/guides/queries.md shows it with OpenTelemetry's SDK, as a test."""

import asyncio
import contextvars
from pathlib import Path

import pytest
import quorumlite


def test_a_failing_hook_does_not_fail_the_write(
    node: quorumlite.Node, caplog: pytest.LogCaptureFixture
) -> None:
    node.on_statement(lambda event: 1 / 0)
    node.execute_batch(iter(["INSERT INTO t VALUES (1, 'a')"]))
    assert "ZeroDivisionError" in caplog.text
    assert node.query_value("SELECT v FROM t") == "a"


def test_the_hook_runs_in_the_context_of_each_task(tmp_path: Path) -> None:
    request: contextvars.ContextVar[int] = contextvars.ContextVar("request")
    seen = {}

    async def main() -> None:
        async with quorumlite.aio.open(tmp_path) as node:
            node.on_statement(lambda event: seen.update({event.sql: request.get()}))

            async def handle(number: int) -> None:
                request.set(number)
                await node.execute(f"SELECT {number}")

            await asyncio.gather(*map(handle, range(3)))

    asyncio.run(main())
    assert seen == {"SELECT 0": 0, "SELECT 1": 1, "SELECT 2": 2}


def test_a_hook_sees_the_statements_of_a_transaction_that_is_already_open(
    node: quorumlite.Node,
) -> None:
    seen: list[str] = []
    with node.transaction() as tx:
        tx.execute("INSERT INTO t VALUES (1, 'a')")
        node.on_statement(lambda event: seen.append(event.sql))
        tx.execute("DELETE FROM t")
        assert tx.query("SELECT v FROM t") == []
        assert node.query("SELECT 1") == [(1,)]
    assert seen == ["DELETE FROM t", "SELECT v FROM t", "SELECT 1", "COMMIT"]
