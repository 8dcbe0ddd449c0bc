"""The Python types of a rejected write. The conformance cases cover the rule that rejects it."""

import asyncio
import time

import pytest
import quorumlite.aio
from conftest import Fleet
from quorumlite import ConfigError, OutboxRow

HOUR_MS = 3_600_000


def test_asyncio_lists_a_conflict_and_applies_it_again(fleet: Fleet) -> None:
    fleet.server.execute("INSERT INTO t VALUES (1, 'first')")
    options = fleet.options(fleet.server.issue_token("phone", rights="write"))

    async def main() -> None:
        opening = quorumlite.aio.open(fleet.dir / "phone", offline_writes=True, **options)
        async with await opening as phone:
            await phone.suspend()
            await phone.execute("UPDATE t SET v = ?", [b"phone"])
            [pending] = await phone.outbox.pending()
            assert (pending.rejected_at_ms, pending.rows) == (None, ())
            with pytest.raises(ConfigError):
                await phone.outbox.apply_again(pending.id)

            fleet.server.execute("UPDATE t SET v = NULL")
            await phone.resume()
            await phone.outbox.flush()
            await phone.query("SELECT 1", consistency="linearizable")
            [write] = await phone.outbox.rejected()
            seen, wanted, found = ({"id": 1, "v": v} for v in ("first", b"phone", None))
            assert write.rows == (OutboxRow("t", ("id",), seen, wanted, found),)
            now = pytest.approx(time.time() * 1000, abs=HOUR_MS)
            assert (write.added_at_ms, write.rejected_at_ms) == (pending.added_at_ms, now)
            assert write.added_at_ms == now

            assert await phone.outbox.apply_again(write.id) > write.id
            await phone.outbox.flush()
            assert await phone.outbox.rejected() == []

    asyncio.run(main())
    assert fleet.server.query_value("SELECT v FROM t") == b"phone"
