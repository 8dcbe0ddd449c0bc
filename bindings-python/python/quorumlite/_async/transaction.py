"""``AsyncTransaction``: an interactive transaction."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, final

from .._errors import Error
from .._handle import Handle
from .._quorumlite import NativeTransaction, Rows, TransactionResult
from .._tasks import IS_ASYNC, run
from .._types import Params, Statement
from .streams import AsyncRowStream

if TYPE_CHECKING:
    from typing_extensions import Self

if IS_ASYNC:
    _BLOCKING = False
else:
    _BLOCKING = True


@final
class AsyncTransaction(Handle[NativeTransaction]):
    """An interactive transaction, created by ``AsyncNode.transaction``.

    It is optimistic by default. Statements run on a local snapshot taken at the first one, see
    the transaction's own writes, and block no other writer. At commit, the leader runs them again.
    If any result differs, nothing is applied and ``ConflictError`` is raised; other writes that
    change no result are not conflicts. ``rows_affected`` and ``last_insert_rowid`` are compared
    only if read before the commit. After it, they hold the committed values.

    ``async with`` commits at the end of the block, or rolls back on an exception. Discarding the
    transaction or cancelling a statement also rolls back. A cancelled commit may still be applied.
    """

    __slots__ = ("_finished", "_index")
    _CREATED_BY = "node.transaction()"

    _finished: bool
    _index: int | None

    @classmethod
    def _wrap(cls, native: NativeTransaction, owner: object = None) -> Self:
        transaction = super()._wrap(native, owner)
        transaction._finished = False
        transaction._index = None
        return transaction

    async def query(self, sql: str, params: Params = None) -> Rows:
        """Run a query that sees this transaction's writes.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            ForbiddenError: The statement writes.
            BusyError: The transaction exceeded its idle or total timeout.
        """
        return await run(self._native.query, sql, params, _BLOCKING, quick=True)

    async def query_stream(self, sql: str, params: Params = None) -> AsyncRowStream:
        """Stream a result of any size that includes this transaction's writes.

        Other reads may run while the stream is open. It ends with the transaction, even if rows
        remain. Fetching rows resets ``idle_timeout``.

        Raises:
            Error: As for ``query``.
        """
        return AsyncRowStream._wrap(await run(self._native.query_stream, sql, params), self)

    async def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Run one write. After a failed statement the transaction continues as in SQLite.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            IntegrityError: The data violates a constraint.
            ForbiddenError: The statement needs a session, as ATTACH and BEGIN do.
            BusyError: The write lock was not free in time, or the transaction took too long.
        """
        return await run(self._native.execute, sql, params, _BLOCKING, quick=True)

    async def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Run several writes atomically, each given as ``"sql"`` or ``("sql", params)``.

        Raises:
            Error: As for ``execute``.
        """
        return await run(self._native.execute_batch, statements)

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """Roll back a block's writes if it raises: ``async with tx.savepoint():``.

        The transaction continues if the exception is caught. Savepoints must nest, not overlap.

        Raises:
            ConfigError: Savepoints overlap instead of nesting (``CONFIG_INVALID``).
        """
        number = await run(self._native.begin_savepoint)
        try:
            yield
        except BaseException:
            # If this fails, the core refuses to commit the transaction.
            with suppress(Error):
                await run(self._native.end_savepoint, number, False, shielded=True)
            raise
        if not (self._finished or self._native.forked):
            await run(self._native.end_savepoint, number, True)

    async def commit(self) -> int:
        """Commit now and return the commit's log index.

        Raises:
            ConflictError: Another write changed a result. Nothing was applied: retry.
            IntegrityError: A deferred foreign key is violated.
            TimeoutError: The deadline passed; ``code`` says whether it may still be applied.
        """
        self._finished = True
        self._index = await run(self._native.commit)
        return self._index

    async def rollback(self) -> None:
        """Discard the transaction. Further calls do nothing."""
        self._finished = True
        await run(self._native.rollback, even_if_cancelled=True)

    @property
    def index(self) -> int | None:
        """The commit's log index, or ``None`` before the commit."""
        return self._index

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        # After a fork, the transaction belongs to the parent.
        if self._finished or self._native.forked:
            return
        if exc_type is None:
            await self.commit()
        else:
            await self.rollback()
