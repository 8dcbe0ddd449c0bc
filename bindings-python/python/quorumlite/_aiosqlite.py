"""aiosqlite's connection, which here does not wait for the statement of a cancelled task."""

import asyncio
import sqlite3
from contextlib import suppress
from typing import Any

import aiosqlite


class Connection(aiosqlite.Connection):
    """A connection that interrupts the statement of a cancelled task when it is closed.

    That statement may be waiting for a majority of the cluster. It is not interrupted sooner,
    because SQLite then rolls back the transaction, which the application may want to continue.
    """

    interrupts_at_once = False
    """Whether to interrupt at the cancellation, for a user that then discards the connection."""

    _has_abandoned_call = False

    async def close(self) -> None:
        """Interrupt a statement whose task was cancelled, and close the connection."""
        await self._interrupt_abandoned_call()
        await super().close()

    async def _execute(self, fn: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            result = await super()._execute(fn, *args, **kwargs)  # type: ignore[no-untyped-call]
        except asyncio.CancelledError:
            self._has_abandoned_call = True
            if self.interrupts_at_once:
                await self._interrupt_abandoned_call()
            raise
        # The calls run in their order, so all earlier ones have ended.
        self._has_abandoned_call = False
        return result

    async def _interrupt_abandoned_call(self) -> None:
        # aiosqlite and sqlite3 raise these if the connection is closed already.
        with suppress(ValueError, sqlite3.ProgrammingError):
            if self._has_abandoned_call:
                await self.interrupt()
