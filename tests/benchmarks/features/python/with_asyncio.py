"""`quorumlite.aio`, beside blocking calls of `sqlite3`. aiosqlite would be a slower baseline."""

import asyncio
from collections.abc import Callable
from contextlib import closing

import workload as w
from driver import Driver
from protocol import FOLDER, Keys, serve
from quorumlite import aio
from workload import BODY, INSERT, POINT_READ


class Asynchronous:
    def __init__(self, node: aio.AsyncNode) -> None:
        self.node = node

    async def point_read(self, keys: Keys) -> int:
        node = self.node
        return sum([(await node.query(POINT_READ, (key,)))[0][0] for key in keys])

    async def first_row(self, keys: Keys) -> int:
        node = self.node
        return sum([row[0] for key in keys if (row := await node.query_one(w.FIRST_ROW, (key,)))])

    async def join(self, keys: Keys) -> int:
        node = self.node
        return sum([len(list(await node.query(w.JOIN, (key % w.AUTHORS + 1,)))) for key in keys])

    async def scan(self, keys: Keys) -> int:
        return sum([(await self.node.query(w.SCAN))[0][1] for _ in keys])

    async def rows(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            check += sum(row[0] for row in await self.node.query(w.MANY_ROWS))
        return check

    async def objects(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            check += sum(it.id for it in await self.node.query(w.MANY_ROWS, row_type=w.Item))
        return check

    async def stream(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            async with await self.node.query_stream(w.ALL_ROWS) as rows:
                async for row in rows:
                    check += row[0]
        return check

    async def text_search(self, keys: Keys) -> int:
        node = self.node
        return sum([len(list(await node.query(w.SEARCH, (f"w{key % 1000}",)))) for key in keys])

    async def read_transaction(self, keys: Keys) -> int:
        node, check = self.node, 0
        for key in keys:
            async with node.transaction(read_only=True) as tx:
                for _ in range(3):
                    check += (await tx.query(POINT_READ, (key,)))[0][0]
        return check

    async def write(self, keys: Keys) -> int:
        node = self.node
        return sum([(await node.execute(INSERT, (key, BODY))).rows_affected for key in keys])

    async def concurrent_writes(self, keys: Keys) -> int:
        shares = w.thread_keys(keys, w.THREAD_READS // 20)
        return sum(await asyncio.gather(*map(self.write, shares)))

    async def transaction(self, keys: Keys) -> int:
        node, check = self.node, 0
        for key in keys:
            async with node.transaction() as tx:
                check += (await tx.query(POINT_READ, (key,)))[0][0]
                check += (await tx.execute(INSERT, (key, BODY))).rows_affected
        return check

    async def inserts(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            async with self.node.transaction() as tx:
                for note in w.FEW_NOTES:
                    check += (await tx.execute(INSERT, note)).rows_affected
        return check

    async def execute_many(self, keys: Keys) -> int:
        return sum([(await self.node.execute_many(INSERT, w.NOTES)).rows_affected for _ in keys])

    async def script(self, keys: Keys) -> int:
        return sum([(await self.node.execute_script(w.SCRIPT)).rows_affected for _ in keys])


class InLoop:
    """Runs the features of `side` in the loop of `runner`."""

    def __init__(self, side: Asynchronous, runner: asyncio.Runner) -> None:
        self.side, self.runner = side, runner

    def __getattr__(self, feature: str) -> Callable[[Keys], int]:
        return lambda keys: self.runner.run(getattr(self.side, feature)(keys))


async def open_node() -> aio.AsyncNode:
    return await aio.open(FOLDER / "node")


with closing(Driver()) as plain, asyncio.Runner() as runner:
    node = runner.run(open_node())
    serve(
        [*w.COMMON, "concurrent_writes"],
        sqlite=plain,
        quorumlite=InLoop(Asynchronous(node), runner),
    )
    runner.run(node.close())
